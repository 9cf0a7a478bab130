//! Chooses the addresses at which to connect to the other controllers. This module does no I/O.
//!
//! Configured addresses take precedence over those stored in the quorum's files. A stored address may be outdated or,
//! after a backup is restored, may still point to the original cluster.

use std::collections::{BTreeMap, BTreeSet};

use wire::ids::BrokerId;

/// The addresses of controllers, each as `host:port`.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    /// `controller.quorum.voters`.
    voters: BTreeMap<BrokerId, String>,
    /// `controller.quorum.bootstrap.servers`.
    bootstrap: Vec<String>,
    /// The address that each controller has announced.
    announced: BTreeMap<BrokerId, String>,
    /// This controller's own address.
    own: String,
    /// The id of the controller at each bootstrap server, as far as it is known.
    owners: BTreeMap<String, BrokerId>,
    /// The addresses that an operator has given with AddRaftVoter.
    added: BTreeSet<String>,
    /// The address announced by the controller at each configured address.
    aliases: BTreeMap<String, String>,
    /// Whether to ignore the addresses stored in the quorum's files. Set once a peer reports that another process has
    /// this controller's id: the files are then probably a copy, and their addresses lead to the original cluster.
    distrusts_stored: bool,
    /// Whether the quorum's files had this controller's own address when it started.
    is_in_place: bool,
}

impl AddressBook {
    pub(crate) fn new(voters: BTreeMap<BrokerId, String>, bootstrap: Vec<String>) -> Self {
        Self { voters, bootstrap, ..Self::default() }
    }

    pub(super) fn set_own(&mut self, id: BrokerId, address: &str) {
        address.clone_into(&mut self.own);
        self.note_owner(address, id);
    }

    /// Notes the address that the quorum's files have for this controller at start-up.
    pub(super) fn set_stored_own(&mut self, stored: &str) {
        self.is_in_place = stored == self.own;
    }

    pub(super) fn add(&mut self, address: String) {
        self.added.insert(address);
    }

    fn note_owner(&mut self, address: &str, id: BrokerId) {
        if self.bootstrap.iter().any(|server| server == address) {
            self.owners.insert(address.to_owned(), id);
        }
    }

    /// Whether to connect to `stored`, the address that the quorum's files have for controller `id`.
    ///
    /// After a backup is restored elsewhere, a stored address may lead to the original cluster. That is assumed if the
    /// files have another address for this controller, and `controller.quorum.bootstrap.servers` has its present one.
    /// A stored address that is missing from that list is then used only if an operator added it, or if every listed
    /// address is known to belong to a controller other than `id`.
    fn trusts(&self, id: BrokerId, stored: &str) -> bool {
        let is_another = |server: &String| self.owners.get(server).is_some_and(|owner| *owner != id);
        let is_unlisted =
            self.is_in_place || !self.bootstrap.contains(&self.own) || self.bootstrap.iter().all(is_another);
        self.added.contains(stored)
            || self.bootstrap.iter().any(|server| server == stored)
            || (is_unlisted && !self.voters.contains_key(&id) && !self.distrusts_stored)
    }

    /// The addresses to try for a controller, the most trusted first.
    pub(super) fn candidates(&mut self, id: BrokerId, stored: Option<&str>) -> Vec<String> {
        stored.inspect(|stored| self.note_owner(stored, id));
        let announced = self.announced.get(&id).map(String::as_str);
        let stored = stored.filter(|stored| self.trusts(id, stored));
        let mut candidates = Vec::<String>::new();
        for address in [self.configured(id), stored, announced].into_iter().flatten() {
            if !candidates.iter().any(|known| known == address) {
                candidates.push(address.to_owned());
            }
        }
        candidates
    }

    /// Returns the addresses to probe, in order of trust, to find out which process is running as controller `id`.
    /// `claimed` is the address of a connecting process that says it has this id.
    pub(super) fn witnesses(&mut self, id: BrokerId, stored: Option<&str>, claimed: &str) -> Vec<String> {
        let mut candidates = self.candidates(id, stored);
        if self.bootstrap.iter().any(|server| server == claimed) {
            candidates.retain(|address| address != claimed);
            candidates.insert(0, claimed.to_owned());
        }
        candidates
    }

    /// The configured address of controller `id`: its `controller.quorum.voters` entry, or else the bootstrap
    /// server that matches the address it announced.
    pub(super) fn configured(&self, id: BrokerId) -> Option<&str> {
        let announced = self.announced.get(&id).filter(|address| self.bootstrap.contains(address));
        self.voters.get(&id).or(announced).map(String::as_str)
    }

    pub(super) fn is_configured(&self, address: &str) -> bool {
        self.voters.values().chain(&self.bootstrap).any(|configured| configured == address)
    }

    /// Returns every configured address with its controller id. Bootstrap servers get [`BrokerId::NONE`].
    pub(super) fn all_configured(&self) -> Vec<(BrokerId, String)> {
        let servers = self.bootstrap.iter().map(|address| (BrokerId::NONE, address.clone()));
        self.voters.iter().map(|(id, address)| (*id, address.clone())).chain(servers).collect()
    }

    /// Records that controller `id` responded on a connection to `dialled`, and that it advertises `address`.
    pub(super) fn reached(&mut self, dialled: &str, id: BrokerId, address: &str) {
        self.announce(id, address);
        self.note_owner(dialled, id);
        if self.is_configured(dialled) {
            self.aliases.insert(dialled.to_owned(), address.to_owned());
        }
    }

    /// Whether the controller that last responded at `configured` announced `address`.
    pub(super) fn is_alias(&self, configured: &str, address: &str) -> bool {
        self.aliases.get(configured).is_some_and(|announced| announced == address)
    }

    pub(super) fn announce(&mut self, id: BrokerId, address: &str) {
        if !address.is_empty() {
            self.announced.insert(id, address.to_owned());
            self.note_owner(address, id);
        }
    }

    /// Restricts dialling to the configured addresses.
    pub(super) fn distrust_stored(&mut self) {
        self.distrusts_stored = true;
        self.announced.retain(|_, address| self.bootstrap.contains(address));
    }

    pub(super) const fn distrusts_stored(&self) -> bool {
        self.distrusts_stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: BrokerId = BrokerId(2);

    #[test]
    fn a_configured_voter_is_never_dialled_at_its_stored_address() {
        let mut book = AddressBook::new([(TWO, "new:1".to_owned())].into(), Vec::new());
        assert_eq!(book.candidates(TWO, Some("old:1")), ["new:1"]);
        assert_eq!(book.candidates(BrokerId(4), Some("added:1")), ["added:1"]);
        book.announce(TWO, "moved:1");
        assert_eq!(book.candidates(TWO, Some("old:1")), ["new:1", "moved:1"]);
    }

    #[test]
    fn a_stored_address_is_dialled_only_if_the_list_has_no_place_for_its_controller() {
        let mut book = AddressBook::new(BTreeMap::new(), vec!["new:1".to_owned(), "new:2".to_owned()]);
        book.set_own(BrokerId(1), "new:1");
        assert!(book.candidates(TWO, Some("old:2")).is_empty());
        assert!(book.candidates(BrokerId(3), Some("unlisted:3")).is_empty());

        book.reached("new:2", TWO, "new:2");
        assert_eq!(book.candidates(TWO, Some("old:2")), ["new:2"]);
        assert_eq!(book.candidates(BrokerId(3), Some("unlisted:3")), ["unlisted:3"]);
    }

    #[test]
    fn a_controller_at_its_stored_address_dials_the_other_stored_addresses() {
        let mut book = AddressBook::new(BTreeMap::new(), vec!["retired:1".to_owned(), "own:3".to_owned()]);
        book.set_own(BrokerId(3), "own:3");
        book.set_stored_own("elsewhere:3");
        assert!(book.candidates(TWO, Some("stored:2")).is_empty());
        book.set_stored_own("own:3");
        assert_eq!(book.candidates(TWO, Some("stored:2")), ["stored:2"]);
    }

    #[test]
    fn an_announced_address_precedes_the_stored_one_only_if_it_is_a_bootstrap_server() {
        let mut book = AddressBook::new(BTreeMap::new(), vec!["new:1".to_owned()]);
        assert_eq!(book.witnesses(TWO, Some("old:1"), "copy:1"), ["old:1"]);
        assert_eq!(book.witnesses(TWO, Some("old:1"), "new:1"), ["new:1", "old:1"]);
        book.announce(TWO, "copy:1");
        assert_eq!(book.candidates(TWO, Some("old:1")), ["old:1", "copy:1"]);
        book.distrust_stored();
        assert!(book.candidates(TWO, Some("old:1")).is_empty());
        book.announce(TWO, "new:1");
        assert_eq!(book.candidates(TWO, Some("old:1")), ["new:1"]);
    }
}
