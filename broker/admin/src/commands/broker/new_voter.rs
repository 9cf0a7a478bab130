//! The identity and address of a controller that is being added to the quorum as a voter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::Context as _;
use wire::ids::{BrokerId, DirectoryId};

use crate::commands::arguments;

type Properties = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewVoter {
    pub(super) id: BrokerId,
    pub(super) directory: DirectoryId,
    pub(super) host: String,
    pub(super) port: u16,
    /// The controller listener's name. Defaults to the name that the existing voters use.
    pub(super) listener: Option<String>,
    pub(super) cluster_id: Option<String>,
}

impl FromStr for NewVoter {
    type Err = anyhow::Error;

    /// Parses an entry of `format --initial-controllers`.
    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parts = || {
            let (id, rest) = text.split_once('@')?;
            let (address, directory) = rest.rsplit_once(':')?;
            Some((id, wire::address::split(address)?, directory))
        };
        let (id, (host, port), directory) = parts().context("ID@HOST:PORT:DIRECTORY-ID is expected")?;
        Ok(Self {
            id: arguments::broker(id)?,
            directory: directory.parse()?,
            host: host.to_owned(),
            port,
            listener: None,
            cluster_id: None,
        })
    }
}

impl NewVoter {
    /// Reads a controller's `server.properties`, and the `meta.properties` of its metadata directory.
    pub(super) fn load(path: &Path) -> anyhow::Result<Self> {
        let server = read(path)?;
        let directory =
            metadata_directory(&server).with_context(|| format!("{} has no log.dirs", path.display()))?;
        let meta = read(&directory.join("meta.properties"))?;
        Self::from_properties(&server, &meta).with_context(|| format!("reading {}", path.display()))
    }

    fn from_properties(server: &Properties, meta: &Properties) -> anyhow::Result<Self> {
        let listener = items(server, "controller.listener.names")
            .next()
            .context("it has no controller.listener.names")?;
        let endpoints = items(server, "advertised.listeners").chain(items(server, "listeners"));
        let mut endpoints = endpoints.filter_map(|endpoint| endpoint.split_once("://"));
        let address =
            endpoints.find(|(name, _)| name.eq_ignore_ascii_case(listener)).map(|(_, address)| address);
        let address =
            address.and_then(wire::address::split).filter(|(host, _)| !["", "0.0.0.0", "::"].contains(host));
        let (host, port) =
            address.with_context(|| format!("advertised.listeners must give {listener} a host"))?;

        let identity = |key| meta.get(key).with_context(|| format!("its meta.properties has no {key}"));
        Ok(Self {
            id: arguments::broker(identity("node.id")?)?,
            directory: identity("directory.id")?.parse()?,
            host: host.to_owned(),
            port,
            listener: Some(listener.to_uppercase()),
            cluster_id: Some(identity("cluster.id")?.clone()),
        })
    }
}

fn read(path: &Path) -> anyhow::Result<Properties> {
    Ok(wire::properties::parse(&std::fs::read(path).with_context(|| format!("reading {}", path.display()))?))
}

fn items<'a>(properties: &'a Properties, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    properties
        .get(key)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn metadata_directory(server: &Properties) -> Option<PathBuf> {
    ["metadata.log.dir", "log.dirs", "log.dir"]
        .into_iter()
        .find_map(|key| items(server, key).next())
        .map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_address_of_the_controller_listener_is_used() {
        let meta = wire::properties::parse(b"node.id=4\ncluster.id=c\ndirectory.id=AAAAAAAAAAAAAAAAAAAABw");
        let listening = "controller.listener.names=QUORUM\nlisteners=PLAINTEXT://a:1,QUORUM://:2";
        let voter = |text: &str| NewVoter::from_properties(&wire::properties::parse(text.as_bytes()), &meta);
        assert!(voter(listening).unwrap_err().to_string().contains("must give QUORUM a host"));

        let found = voter(&format!("{listening}\nadvertised.listeners=QUORUM://[::1]:3")).unwrap();
        let typed: NewVoter = "4@[::1]:3:AAAAAAAAAAAAAAAAAAAABw".parse().unwrap();
        assert_eq!(
            found,
            NewVoter { listener: Some("QUORUM".to_owned()), cluster_id: Some("c".to_owned()), ..typed }
        );
    }
}
