//! The enumerations of an ACL, with their numbers in Kafka's protocol.

macro_rules! codes {
    ($($(#[$doc:meta])* enum $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $code,)*
        }

        impl $name {
            /// The variant with this protocol code; `None` for unknown codes and filter-only codes such as `ANY`.
            #[must_use]
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }

            /// The variant's protocol code, as used in requests and metadata records.
            #[must_use]
            pub const fn code(self) -> i8 {
                self as i8
            }
        }
    )*};
}

codes! {
    /// The kind of a protected resource.
    enum ResourceType {
        /// A topic.
        Topic = 2,
        /// A consumer, share or streams group.
        Group = 3,
        /// The cluster.
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token.
        DelegationToken = 6,
        /// A user, as the owner of delegation tokens.
        User = 7,
    }

    /// The way in which an ACL's name selects resources.
    enum PatternType {
        /// The resource of that name, or all resources for `*`.
        Literal = 3,
        /// All resources whose names begin with the ACL's resource name.
        Prefixed = 4,
    }

    /// An action on a resource.
    enum Operation {
        /// Every operation.
        All = 2,
        /// Fetch from a topic, or join a group.
        Read = 3,
        /// Produce to a topic, or run transactions.
        Write = 4,
        /// Create a topic.
        Create = 5,
        /// Delete a topic, records, a group or offsets.
        Delete = 6,
        /// Add partitions, or administer the cluster.
        Alter = 7,
        /// See a resource and its state.
        Describe = 8,
        /// Act as a broker or controller.
        ClusterAction = 9,
        /// Read configs.
        DescribeConfigs = 10,
        /// Change configs.
        AlterConfigs = 11,
        /// Get a producer id.
        IdempotentWrite = 12,
        /// Create delegation tokens for a user.
        CreateTokens = 13,
        /// List a user's delegation tokens.
        DescribeTokens = 14,
        /// Take part in a two-phase commit.
        TwoPhaseCommit = 15,
    }

    /// The effect of a matching ACL.
    enum Permission {
        /// Refuses the operation, whatever other ACLs allow.
        Deny = 2,
        /// Permits the operation.
        Allow = 3,
    }
}

impl Operation {
    /// Whether an ACL that allows this operation implicitly allows `other` as well. This does not apply to DENY ACLs.
    pub(super) const fn implies(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::Read | Self::Write | Self::Delete | Self::Alter, Self::Describe)
                | (Self::AlterConfigs, Self::DescribeConfigs)
        )
    }
}

impl ResourceType {
    /// The operations that can appear in a response's `authorized_operations` for this resource type.
    #[must_use]
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}
