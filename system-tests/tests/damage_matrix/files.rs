//! Lists and classifies the files on a node's disks, so that the tests can damage one file of each kind.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use system_tests::cluster::Node;

/// Paths by kind of file.
pub(crate) type Kinds = BTreeMap<String, PathBuf>;

/// The contents of every file on a node's disks.
pub(crate) struct Files(pub(crate) BTreeMap<PathBuf, Vec<u8>>);

impl Files {
    pub(crate) fn read(node: &Node) -> Self {
        let paths = node.disks().flat_map(|disk| walk(disk.path()));
        let read = |path: PathBuf| match fs::read(&path) {
            // Skip a file that the running broker has renamed or deleted since it was listed.
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            bytes => Some((path, bytes.unwrap())),
        };
        Self(paths.filter_map(read).collect())
    }

    /// Replaces the contents of a stopped node's disks with these saved files.
    pub(crate) fn restore(&self, node: &Node) {
        node.disks().for_each(|disk| disk.clear().unwrap());
        for (path, bytes) in &self.0 {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
    }

    /// Returns the segments in `directory` whose contents appear in no file of the `later` snapshot. The deliberately
    /// `damaged` file is excluded.
    pub(crate) fn destroyed_segments(
        &self,
        directory: &Path,
        damaged: Option<&Path>,
        later: &Self,
    ) -> Vec<&Path> {
        let files = self.0.range(directory.to_owned()..).take_while(|(path, _)| path.starts_with(directory));
        files
            .filter(|(path, _)| path.extension() == Some("log".as_ref()) && Some(path.as_path()) != damaged)
            .filter(|(_, bytes)| !later.0.values().any(|found| found.starts_with(bytes)))
            .map(|(path, _)| path.as_path())
            .collect()
    }
}

pub(crate) fn walk(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.into_iter().flat_map(|path| if path.is_dir() { walk(&path) } else { vec![path] }).collect()
}

pub(crate) fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// Lists a partition's files by kind. The kind is the file name with its base offset replaced by `first`, `middle`
/// or `last`.
pub(crate) fn partition_kinds(directory: &Path) -> Kinds {
    let paths = walk(directory);
    let suffix = |path: &Path| file_name(path).trim_start_matches(|c: char| c.is_ascii_digit()).to_owned();
    let kind = |path: &PathBuf| {
        let series: Vec<_> = paths.iter().filter(|other| suffix(other) == suffix(path)).collect();
        let position = match series[..] {
            _ if suffix(path) == file_name(path) => "",
            [.., last] if last == path => "last",
            [first, ..] if first == path => "first",
            _ => "middle",
        };
        (format!("partition/{position}{}", suffix(path)), path.clone())
    };
    paths.iter().map(kind).collect()
}

/// The files of the log directory and the metadata directory that belong to no partition.
pub(crate) fn node_kinds(node: &Node) -> Kinds {
    let logs = walk(node.directories[0].path()).into_iter();
    let logs = logs.filter(|path| !path.with_file_name("partition.metadata").exists());
    let named = |prefix| move |path: PathBuf| (format!("{prefix}/{}", file_name(&path)), path);
    logs.map(named("log-dir")).chain(walk(node.metadata.path()).into_iter().map(named("metadata"))).collect()
}
