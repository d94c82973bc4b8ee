//! The variables that the library and the command read, and the flags that replace them.

/// A setting that has an environment variable, and a flag in the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "docs/settings.md describes each setting")]
pub enum Variable {
    AcceptRisk,
    Cluster,
    ClusterMasters,
    Config,
    KeyPrefix,
    Masters,
    MaxPause,
    MaxTtl,
    Owner,
    PasswordFile,
    SentinelMaster,
    SentinelPasswordFile,
    Sentinels,
    TlsCaFile,
    TlsCertFile,
    TlsKeyFile,
    Ttl,
    Wait,
}

impl Variable {
    /// All variables.
    pub const ALL: [Self; 18] = [
        Self::AcceptRisk,
        Self::Cluster,
        Self::ClusterMasters,
        Self::Config,
        Self::KeyPrefix,
        Self::Masters,
        Self::MaxPause,
        Self::MaxTtl,
        Self::Owner,
        Self::PasswordFile,
        Self::SentinelMaster,
        Self::SentinelPasswordFile,
        Self::Sentinels,
        Self::TlsCaFile,
        Self::TlsCertFile,
        Self::TlsKeyFile,
        Self::Ttl,
        Self::Wait,
    ];

    /// The variable with the addresses of the kind of master that this one describes, if any.
    pub(super) fn kind_of_master(self) -> Option<Self> {
        match self {
            Self::Masters => Some(Self::Masters),
            Self::Cluster | Self::ClusterMasters => Some(Self::Cluster),
            Self::Sentinels | Self::SentinelMaster => Some(Self::Sentinels),
            _ => None,
        }
    }

    /// The name in the environment.
    pub fn name(self) -> &'static str {
        match self {
            Self::AcceptRisk => "REDQUORUM_ACCEPT_RISK",
            Self::Cluster => "REDQUORUM_CLUSTER",
            Self::ClusterMasters => "REDQUORUM_CLUSTER_MASTERS",
            Self::Config => "REDQUORUM_CONFIG",
            Self::KeyPrefix => "REDQUORUM_KEY_PREFIX",
            Self::Masters => "REDQUORUM_MASTERS",
            Self::MaxPause => "REDQUORUM_MAX_PAUSE",
            Self::MaxTtl => "REDQUORUM_MAX_TTL",
            Self::Owner => "REDQUORUM_OWNER",
            Self::PasswordFile => "REDQUORUM_PASSWORD_FILE",
            Self::SentinelMaster => "REDQUORUM_SENTINEL_MASTER",
            Self::SentinelPasswordFile => "REDQUORUM_SENTINEL_PASSWORD_FILE",
            Self::Sentinels => "REDQUORUM_SENTINELS",
            Self::TlsCaFile => "REDQUORUM_TLS_CA_FILE",
            Self::TlsCertFile => "REDQUORUM_TLS_CERT_FILE",
            Self::TlsKeyFile => "REDQUORUM_TLS_KEY_FILE",
            Self::Ttl => "REDQUORUM_TTL",
            Self::Wait => "REDQUORUM_WAIT",
        }
    }

    /// The command's flag.
    pub fn flag(self) -> &'static str {
        match self {
            Self::AcceptRisk => "--accept-risk",
            Self::Cluster => "--cluster",
            Self::ClusterMasters => "--cluster-masters",
            Self::Config => "--config",
            Self::KeyPrefix => "--key-prefix",
            Self::Masters => "--masters",
            Self::MaxPause => "--max-pause",
            Self::MaxTtl => "--max-ttl",
            Self::Owner => "--owner",
            Self::PasswordFile => "--password-file",
            Self::SentinelMaster => "--sentinel-master",
            Self::SentinelPasswordFile => "--sentinel-password-file",
            Self::Sentinels => "--sentinels",
            Self::TlsCaFile => "--tls-ca-file",
            Self::TlsCertFile => "--tls-cert-file",
            Self::TlsKeyFile => "--tls-key-file",
            Self::Ttl => "--ttl",
            Self::Wait => "--wait",
        }
    }
}
