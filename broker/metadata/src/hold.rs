//! Pauses of automatic operations such as leader balancing and reassignment. They are stored in one cluster-wide
//! config, so they survive controller failover.

use std::fmt;
use std::time::SystemTime;

use wire::ids::BrokerId;

use crate::MetadataImage;
use crate::image::ConfigResource;

/// A kind of automatic operation that an operator can pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Movement {
    /// Placing new partitions on brokers.
    Placement,
    /// Periodic preferred leader election.
    Balancing,
    /// Partition reassignment.
    Reassignment,
    /// Returning a full log directory to service once it has space.
    Return,
}

impl Movement {
    /// Every kind of operation that can be paused.
    pub const ALL: [Self; 4] = [Self::Placement, Self::Balancing, Self::Reassignment, Self::Return];

    /// The operation's name in the `movements.held` config.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Placement => "placement",
            Self::Balancing => "balancing",
            Self::Reassignment => "reassignment",
            Self::Return => "return",
        }
    }
}

/// An invalid item in `movements.held`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not one of placement, balancing, reassignment, return and all. Each can have an end time, as \
     in balancing@2030-01-31T18:00:00Z, and placement can name one broker, as in placement:3"
)]
pub struct HoldError(String);

/// A pause of one kind of automatic operation, such as leader balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hold {
    movement: Movement,
    /// Limits a placement pause to this broker.
    broker: Option<BrokerId>,
    until: Option<SystemTime>,
}

/// The automatic operations that the `movements.held` config pauses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holds(Vec<Hold>);

impl Holds {
    /// The name of the config.
    pub const KEY: &str = "movements.held";

    /// Parses a value of the config.
    ///
    /// # Errors
    /// When an item is invalid.
    pub fn parse(value: &str) -> Result<Self, HoldError> {
        let mut holds = Vec::new();
        for item in value.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let error = || HoldError(item.to_owned());
            let (what, until) =
                item.split_once('@').map_or((item, None), |(what, until)| (what, Some(until)));
            let until = until.map(humantime::parse_rfc3339_weak).transpose().map_err(|_| error())?;
            let (name, broker) = what.split_once(':').map_or((what, None), |(name, id)| (name, Some(id)));
            let broker = broker.map(|id| id.parse().map(BrokerId)).transpose().map_err(|_| error())?;
            let matching =
                Movement::ALL.into_iter().filter(|movement| name == "all" || name == movement.name());
            let before = holds.len();
            holds.extend(matching.map(|movement| Hold { movement, broker, until }));
            if holds.len() == before || (broker.is_some() && name != Movement::Placement.name()) {
                return Err(error());
            }
        }
        Ok(Self(holds))
    }

    /// Reads the pauses from the cluster-wide `movements.held` config.
    #[must_use]
    pub fn of(image: &MetadataImage) -> Self {
        let value = image.config(&ConfigResource::Broker(None), Self::KEY).unwrap_or_default();
        // Parsing should not fail, because the controller validated the value before storing it.
        Self::parse(value).unwrap_or_default()
    }

    /// Whether this kind of operation is paused for the whole cluster, rather than for a single broker.
    #[must_use]
    pub fn has(&self, movement: Movement, now: SystemTime) -> bool {
        self.in_force(movement, now).any(|hold| hold.broker.is_none())
    }

    /// Whether anything is paused.
    #[must_use]
    pub fn any(&self, now: SystemTime) -> bool {
        Movement::ALL.into_iter().any(|movement| self.in_force(movement, now).next().is_some())
    }

    /// Whether placement on this broker is paused.
    #[must_use]
    pub fn keeps_from(&self, broker: BrokerId, now: SystemTime) -> bool {
        self.in_force(Movement::Placement, now).any(|hold| hold.broker.is_none_or(|held| held == broker))
    }

    fn in_force(&self, movement: Movement, now: SystemTime) -> impl Iterator<Item = &Hold> {
        self.0
            .iter()
            .filter(move |hold| hold.movement == movement && hold.until.is_none_or(|until| now < until))
    }
}

impl fmt::Display for Movement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn pauses_apply_per_movement_until_they_expire() {
        let now = humantime::parse_rfc3339("2026-12-21T12:00:00Z").unwrap();
        let later = now + Duration::from_secs(3600);
        let held = |value: &str, now| {
            let holds = Holds::parse(value).unwrap();
            Movement::ALL.into_iter().filter(|movement| holds.has(*movement, now)).collect::<Vec<_>>()
        };
        assert_eq!(held("", now), []);
        assert_eq!(held("all", now), Movement::ALL);
        assert_eq!(held("balancing, return", now), [Movement::Balancing, Movement::Return]);
        let value = "all@2026-12-21T12:30:00Z,reassignment";
        assert_eq!(
            (held(value, now), held(value, later)),
            (Movement::ALL.to_vec(), vec![Movement::Reassignment])
        );
        let holds = Holds::parse("placement:3@2026-12-21T12:30:00Z").unwrap();
        assert!(!holds.has(Movement::Placement, now) && holds.keeps_from(BrokerId(3), now));
        assert!(!holds.keeps_from(BrokerId(2), now) && !holds.keeps_from(BrokerId(3), later));
        assert!(holds.any(now) && !holds.any(later));
        for wrong in ["everything", "balancing@tomorrow", "balancing:3", "placement:x", "all:1"] {
            assert!(Holds::parse(wrong).unwrap_err().to_string().contains(wrong));
        }
    }
}
