//! Runs Apache Kafka as the broker under test, using jars downloaded from Maven Central.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::Target;
use crate::cluster::directories::cache_dir;

/// The release that Plimsoll is compared with.
const VERSION: &str = "4.4.0";

const POM: &str = include_str!("apache_kafka.pom.xml");
const LOGGING: &str = include_str!("apache_kafka.log4j2.properties");

/// Apache Kafka from a directory of jars.
#[derive(Clone, Debug)]
pub struct ApacheKafka {
    class_path: OsString,
    logging: PathBuf,
}

impl ApacheKafka {
    /// Locates Kafka's jars. Uses `$APACHE_KAFKA_LIBS` if it is set, and otherwise the cached jars, downloading them
    /// with Maven if necessary.
    ///
    /// # Errors
    /// When Java is missing or the jars cannot be fetched.
    pub fn prepare(progress: impl Fn(&str)) -> anyhow::Result<Self> {
        let java = Command::new("java")
            .arg("-version")
            .output()
            .context("Apache Kafka needs Java 17 or newer: java")?;
        ensure!(java.status.success(), "`java -version` failed");
        let cache = cache_dir().join(format!("apache-kafka-{VERSION}"));
        let libs = match std::env::var_os("APACHE_KAFKA_LIBS") {
            Some(libs) => PathBuf::from(libs),
            None => cache.join("libs"),
        };
        std::fs::create_dir_all(&cache).with_context(|| format!("creating {}", cache.display()))?;
        if !libs.read_dir().is_ok_and(|mut jars| jars.next().is_some()) {
            progress("fetching Apache Kafka from Maven Central");
            fetch(&cache, &libs)?;
        }
        let logging = cache.join("log4j2.properties");
        std::fs::write(&logging, LOGGING).with_context(|| format!("writing {}", logging.display()))?;
        let mut class_path = libs.into_os_string();
        class_path.push("/*");
        Ok(Self { class_path, logging })
    }

    /// The command that runs one of Kafka's classes.
    pub(crate) fn java(&self, class: &str) -> Command {
        let mut logging = OsString::from("-Dlog4j2.configurationFile=");
        logging.push(&self.logging);
        let mut command = Command::new("java");
        command
            .args([
                "-Xms256m",
                "-Xmx768m",
                "-XX:+UseG1GC",
                "-XX:TieredStopAtLevel=4",
                "-XX:-UsePerfData",
                "-Xshare:auto",
            ])
            .arg(logging)
            .arg("-cp")
            .arg(&self.class_path)
            .arg(class);
        command
    }
}

/// Downloads the jars into a temporary directory, and then renames that atomically.
fn fetch(cache: &Path, libs: &Path) -> anyhow::Result<()> {
    let pom = cache.join("pom.xml");
    std::fs::write(&pom, POM.replace("{VERSION}", VERSION))
        .with_context(|| format!("writing {}", pom.display()))?;
    let partial = cache.join(format!("libs.{}", std::process::id()));
    let mut output = OsString::from("-DoutputDirectory=");
    output.push(&partial);
    let maven = Command::new("mvn")
        .args(["-q", "-B", "dependency:copy-dependencies"])
        .arg(output)
        .arg("-f")
        .arg(&pom)
        .output()
        .context("fetching Apache Kafka needs Maven: mvn")?;
    ensure!(
        maven.status.success(),
        "Maven could not fetch Apache Kafka:\n{}",
        String::from_utf8_lossy(&maven.stdout)
    );
    // If a concurrent run has already installed the same jars, the rename fails, so discard this download.
    if std::fs::rename(&partial, libs).is_err() {
        std::fs::remove_dir_all(&partial).with_context(|| format!("removing {}", partial.display()))?;
    }
    Ok(())
}

impl Target for ApacheKafka {
    fn name(&self) -> &'static str {
        "apache-kafka"
    }

    fn format(&self, properties: &Path, cluster_id: &str) -> Command {
        let mut command = self.java("kafka.tools.StorageTool");
        command.args(["format", "-t", cluster_id, "-c"]).arg(properties);
        command
    }

    fn server(&self, properties: &Path) -> Command {
        let mut command = self.java("kafka.Kafka");
        command.arg(properties);
        command
    }
}
