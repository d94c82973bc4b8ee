//! The series of `redquorum_setting_info`, by which the rules in `examples/monitoring` compare the
//! instances of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use crate::settings::Settings;
use crate::settings::shared::SharedSettings;

/// The labels of one series.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SettingLabels {
    /// Says which `Redlock` of the process has this setting, so that it is compared with its
    /// counterpart in other processes. It is the key prefix, numbered if several have the same. It
    /// is empty for the setting `key_prefix`, so that all prefixes are compared.
    pub(super) prefix: String,
    pub(super) setting: &'static str,
    pub(super) value: String,
}

/// The settings of all `Redlock`s of the process.
#[derive(Default, PartialEq)]
pub(crate) struct SettingsInUse {
    pub(super) series: BTreeSet<SettingLabels>,
    /// The label `prefix` of each `Redlock`, by the memory address of its settings.
    prefixes: BTreeMap<usize, String>,
    numbering: Numbering,
}

impl SettingsInUse {
    /// Adds the settings of a `Redlock`, unless they are there already. `servers` are those that
    /// its sentinels or cluster nodes lead to. Only they tell two groups with one name apart, or two
    /// clusters.
    pub(crate) fn add(&mut self, settings: &Settings, servers: impl IntoIterator<Item = String>) {
        let shared = SharedSettings::new(settings);
        let address = ptr::from_ref(settings).addr();
        let prefix = self.prefixes.entry(address);
        let prefix = prefix
            .or_insert_with(|| self.numbering.next(&shared.key_prefix))
            .clone();

        self.insert("", "key_prefix", &prefix);
        for (setting, value) in shared.compared(settings.can_fail_over()) {
            self.insert(&prefix, setting, value);
        }
        let mut numbering = Numbering::default();
        let masters = settings.masters.iter();
        let masters = Vec::from_iter(masters.map(|master| numbering.next(&master.identity)));
        self.insert(&prefix, "masters", &masters.join(","));
        // By the single masters, a rule recognises a rollout.
        for master in masters {
            self.insert(&prefix, "master", &master);
        }
        for server in servers {
            self.insert(&prefix, "server", &server);
        }
    }

    fn insert(&mut self, prefix: &str, setting: &'static str, value: &str) {
        self.series.insert(SettingLabels {
            prefix: prefix.to_owned(),
            setting,
            value: value.to_owned(),
        });
    }
}

/// Makes equal names differ, as in `lock:` and `lock: (2)`.
#[derive(Default, PartialEq)]
struct Numbering(BTreeMap<String, usize>);

impl Numbering {
    fn next(&mut self, name: &str) -> String {
        let count = self.0.entry(name.to_owned()).or_default();
        *count += 1;
        match count {
            1 => name.to_owned(),
            _ => format!("{name} ({count})"),
        }
    }
}
