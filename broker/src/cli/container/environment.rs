//! Converts the environment variables of the apache/kafka container image to broker properties.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;

use super::ignored;
use crate::cli::single_node;
use crate::config::Properties;

pub(super) type Variables = BTreeMap<String, String>;

/// The data directory of the container image.
const VOLUME: &str = "/var/lib/kafka/data";
/// The data directories that the apache/kafka image uses if `log.dirs` is unset. A volume mounted at either path is
/// assumed to be the data volume.
const KAFKA_DEFAULTS: [&str; 2] = ["/tmp/kraft-combined-logs", "/tmp/kafka-logs"];

/// Prefixes, after `KAFKA_`, of the environment variables that configure the JVM or Log4j.
const NOT_PROPERTIES: [&str; 8] =
    ["VERSION", "OPTS", "HEAP_OPTS", "JMX_", "JVM_", "GC_LOG_OPTS", "LOG4J_", "TOOLS_LOG4J_"];

/// If any of these keys is set, the container does not default to a single-node cluster.
const CLUSTER_KEYS: [&str; 4] =
    ["process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers", "zookeeper.connect"];

/// Pairs of config keys. The first key names a file in the secrets directory, and the second is set to that file's
/// path.
const FILES: [(&str, &str); 2] = [
    ("ssl.keystore.filename", "ssl.keystore.location"),
    ("ssl.truststore.filename", "ssl.truststore.location"),
];
/// Pairs of config keys. The first key names a file in the secrets directory, and the second is set to that file's
/// content.
const CREDENTIALS: [(&str, &str); 3] = [
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// Overrides the `mounted` properties with the `KAFKA_*` environment variables, and adds the container image's
/// defaults.
pub(super) fn properties(
    mounted: Properties,
    variables: &Variables,
    secrets: &Path,
) -> anyhow::Result<Properties> {
    ignored::check_variables(variables)?;

    let mut properties = mounted;
    for (name, value) in variables {
        if let Some(key) = key(name) {
            properties.insert(key, unescaped(value));
        }
    }
    for (from, to) in FILES {
        if let Some(file) = properties.remove(from) {
            properties.insert(to.to_owned(), secrets.join(file).display().to_string());
        }
    }
    for (from, to) in CREDENTIALS {
        if let Some(path) = properties.remove(from).map(|file| secrets.join(file)) {
            let content = std::fs::read_to_string(&path);
            let content = content.with_context(|| format!("cannot read {}, for {to}", path.display()))?;
            properties.insert(to.to_owned(), content.trim_end_matches(['\r', '\n']).to_owned());
        }
    }
    with_defaults(properties)
}

fn with_defaults(mut properties: Properties) -> anyhow::Result<Properties> {
    if !properties.contains_key("log.dirs") && !properties.contains_key("log.dir") {
        let directory = KAFKA_DEFAULTS.into_iter().find(|path| Path::new(path).is_dir()).unwrap_or(VOLUME);
        properties.insert("log.dirs".to_owned(), directory.to_owned());
    }
    // Default to a single-node cluster only if nothing suggests that the node should join another cluster.
    if !CLUSTER_KEYS.iter().any(|key| properties.contains_key(*key)) {
        ignored::check_alone(&properties)?;
        if !properties.contains_key("listeners") {
            properties
                .entry("advertised.listeners".to_owned())
                .or_insert("PLAINTEXT://localhost:9092".to_owned());
        }
        return Ok(single_node::properties("0.0.0.0:9092", properties));
    }
    if let Some(listeners) =
        properties.get("advertised.listeners").map(|advertised| on_all_interfaces(advertised))
    {
        properties.entry("listeners".to_owned()).or_insert(listeners);
    }
    Ok(properties)
}

fn on_all_interfaces(listeners: &str) -> String {
    let rewritten = |listener: &str| {
        let (name, address) = listener.split_once("://")?;
        Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
    };
    Vec::from_iter(listeners.split(',').map(|it| rewritten(it).unwrap_or_else(|| it.to_owned()))).join(",")
}

/// Converts a `KAFKA_*` variable name to a property key. One underscore stands for a dot, two for an underscore
/// and three for a hyphen.
fn key(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_")?;
    let is_property = !NOT_PROPERTIES.iter().any(|other| name.starts_with(other));
    is_property.then(|| name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// Applies Java properties escapes, because the apache/kafka image writes values into a properties file. Unlike in
/// that image, a value such as a PEM key may span several lines.
fn unescaped(value: &str) -> String {
    let value = value.replace("\r\n", "\n").replace("\\\n", "").replace('\n', "\\n");
    wire::properties::parse(format!("key={value}").as_bytes()).remove("key").unwrap_or_default()
}

/// Serializes properties in the Java properties format.
pub(super) fn to_file(properties: &Properties) -> String {
    let escaped = |text: &str| -> String {
        let is_special = |letter: char| letter.is_ascii_control() || " \\=:#!".contains(letter);
        let escape = |letter| {
            if is_special(letter) { format!("\\u{:04x}", u32::from(letter)) } else { letter.to_string() }
        };
        text.chars().map(escape).collect()
    };
    properties.iter().map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Properties {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn variables_become_properties_as_in_kafkas_image() {
        let secrets = tempfile::tempdir().unwrap();
        std::fs::write(secrets.path().join("password"), "p\\ä= #\r\n").unwrap();
        let variables = map(&[
            ("KAFKA_NODE_ID", "2"),
            ("KAFKA_ADVERTISED_LISTENERS", "A://a:1,B_C://[::1]:2"),
            (
                "KAFKA_LISTENER_NAME_B__C_SCRAM___SHA___256_SASL_JAAS_CONFIG",
                "Module required \\\n  user=\"u\";",
            ),
            ("KAFKA_SSL_KEYSTORE_KEY", "one\\ntwo\r\nthree"),
            ("KAFKA_SSL_KEYSTORE_FILENAME", "/store"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "password"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN"),
            ("PATH", "/bin"),
        ]);
        let mounted = map(&[("node.id", "1"), ("process.roles", "broker"), ("log.dir", "/data")]);
        let expected = map(&[
            ("node.id", "2"),
            ("process.roles", "broker"),
            ("log.dir", "/data"),
            ("advertised.listeners", "A://a:1,B_C://[::1]:2"),
            ("listeners", "A://0.0.0.0:1,B_C://0.0.0.0:2"),
            ("listener.name.b_c.scram-sha-256.sasl.jaas.config", "Module required   user=\"u\";"),
            ("ssl.keystore.key", "one\ntwo\nthree"),
            ("ssl.keystore.location", "/store"),
            ("ssl.key.password", "p\\ä= #"),
        ]);
        assert_eq!(properties(mounted, &variables, secrets.path()).unwrap(), expected);
        assert_eq!(wire::properties::parse(to_file(&expected).as_bytes()), expected);
    }

    #[test]
    fn a_single_node_takes_its_id_from_the_former_key() {
        for (broker_id, node_id) in [("3", "3"), ("-1", "1")] {
            assert_eq!(with_defaults(map(&[("broker.id", broker_id)])).unwrap()["node.id"], node_id);
        }
    }

    #[test]
    fn only_a_node_that_names_no_role_and_no_controller_is_its_own_cluster() {
        assert_eq!(
            with_defaults(map(&[("node.id", "7")])).unwrap()["controller.quorum.voters"],
            "7@127.0.0.1:0"
        );
        let joining = with_defaults(map(&[("controller.quorum.bootstrap.servers", "other:9093")]));
        assert!(!joining.unwrap().contains_key("process.roles"));
    }
}
