//! The quotas in the metadata, indexed by the clients that they apply to.

use std::collections::HashMap;
use std::net::IpAddr;

use metadata::MetadataImage;
use metadata::quota::{CLIENT_ID, IP, Quota, USER};

/// Quota entries indexed by one entity type (user or client id): those for a specific name, for the default
/// entity, and those that do not specify this type.
#[derive(Debug, Default)]
struct ByName<T> {
    named: HashMap<String, T>,
    default: T,
    absent: T,
}

impl<T: Default> ByName<T> {
    fn entry(&mut self, name: Option<&Option<String>>) -> &mut T {
        match name {
            Some(Some(name)) => self.named.entry(name.clone()).or_default(),
            Some(None) => &mut self.default,
            None => &mut self.absent,
        }
    }

    /// The entries that apply to `name`, by precedence. Each comes with `Some(name)` if its quota is tracked per
    /// name, or `None` if all names share it.
    fn matching<'a, 'b>(&'a self, name: &'b str) -> impl Iterator<Item = (Option<&'b str>, &'a T)> {
        let own = self.named.get(name).into_iter().chain([&self.default]);
        own.map(move |entry| (Some(name), entry)).chain([(None, &self.absent)])
    }
}

/// A quota's value, and the user and client id whose connections share it.
#[derive(Debug, PartialEq)]
pub(super) struct Applicable<'a> {
    pub(super) value: f64,
    pub(super) shared_by: (Option<&'a str>, Option<&'a str>),
}

#[derive(Debug, Default)]
pub(super) struct Table {
    /// The configured values of each quota, indexed by user and then by client id.
    clients: HashMap<Quota, ByName<ByName<Option<f64>>>>,
    /// The connection rate quota of each IP address. The key `None` holds the default quota.
    addresses: HashMap<Option<IpAddr>, f64>,
}

impl Table {
    pub(super) fn new(image: &MetadataImage) -> Self {
        let mut table = Self::default();
        for ((entity, key), value) in image.access().quotas.iter().filter(|(_, value)| **value > 0.0) {
            let name = |kind: &str| entity.iter().find(|(own, _)| own == kind).map(|(_, name)| name);
            match (Quota::from_key(key), name(IP)) {
                (Some(Quota::Connections), Some(None)) => table.addresses.extend([(None, *value)]),
                (Some(Quota::Connections), Some(Some(address))) => {
                    let address = address.parse().ok().map(|address: IpAddr| address.to_canonical());
                    table.addresses.extend(address.map(|address| (Some(address), *value)));
                }
                (Some(quota), None) => {
                    *table.clients.entry(quota).or_default().entry(name(USER)).entry(name(CLIENT_ID)) =
                        Some(*value);
                }
                _ => {}
            }
        }
        table
    }

    /// Returns the most specific quota that applies to a client. As in Kafka, a match on the user takes precedence
    /// over a match on the client id.
    pub(super) fn of_client<'a>(
        &self,
        quota: Quota,
        user: &'a str,
        client_id: &'a str,
    ) -> Option<Applicable<'a>> {
        self.clients.get(&quota)?.matching(user).find_map(|(user, clients)| {
            let mut clients = clients.matching(client_id);
            clients.find_map(|(client_id, value)| {
                Some(Applicable { value: (*value)?, shared_by: (user, client_id) })
            })
        })
    }

    pub(super) fn of_address(&self, address: IpAddr) -> Option<f64> {
        self.addresses.get(&Some(address.to_canonical())).or_else(|| self.addresses.get(&None)).copied()
    }
}

#[cfg(test)]
mod tests {
    use wire::records::metadata::{ClientQuotaRecord, QuotaEntity};

    use super::*;

    #[test]
    fn each_of_kafkas_eight_levels_overrides_the_later_ones() {
        let named_user = Some(Some("u"));
        let default_user = Some(None);
        let named_client = Some(Some("c"));
        let default_client = Some(None);
        let weakest_first = [
            (None, default_client),
            (None, named_client),
            (default_user, None),
            (default_user, default_client),
            (default_user, named_client),
            (named_user, None),
            (named_user, default_client),
            (named_user, named_client),
        ];
        let mut image = MetadataImage::default();
        for (value, (user, client)) in (1..).map(f64::from).zip(weakest_first) {
            let entity = [(USER, user), (CLIENT_ID, client)].into_iter().filter_map(|(kind, name)| {
                Some(QuotaEntity { entity_type: kind.to_owned(), entity_name: name?.map(str::to_owned) })
            });
            let key = Quota::Produce.key().to_owned();
            image.apply(ClientQuotaRecord { entity: entity.collect(), key, value, remove: false }.into());
            let shared_by = (user.map(|_| "u"), client.map(|_| "c"));
            let table = Table::new(&image);
            assert_eq!(table.of_client(Quota::Produce, "u", "c"), Some(Applicable { value, shared_by }));
            assert_eq!(table.of_client(Quota::Fetch, "u", "c"), None);
        }
    }
}
