//! The series of `redquorum_setting_info`, by which the rules in `examples/monitoring` compare the
//! instances of a service.

use std::collections::BTreeSet;
use std::ptr;

use crate::settings::Settings;
use crate::settings::shared::SharedSettings;

/// The labels of one series.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SettingLabels {
    /// The key prefix of the `Redlock` that has this setting, because only clients with the same
    /// prefix must agree. It is empty for the setting `key_prefix`, so that all prefixes compare.
    pub(super) prefix: String,
    pub(super) setting: &'static str,
    pub(super) value: String,
}

/// The settings of all `Redlock`s of the process.
#[derive(Default, PartialEq)]
pub(crate) struct SettingsInUse {
    pub(super) series: BTreeSet<SettingLabels>,
    /// The memory addresses of the settings that were added, since each has several sources.
    added: BTreeSet<usize>,
}

impl SettingsInUse {
    pub(super) fn add(&mut self, settings: &Settings) {
        if !self.added.insert(ptr::from_ref(settings).addr()) {
            return;
        }
        let shared = SharedSettings::new(settings);
        let prefix = &shared.key_prefix;
        insert_numbered(&mut self.series, "", "key_prefix", prefix);
        for (setting, value) in shared.compared(settings.can_fail_over()) {
            insert_numbered(&mut self.series, prefix, setting, value);
        }
        let masters = Vec::from_iter(settings.masters.iter().map(|master| &*master.identity));
        insert_numbered(&mut self.series, prefix, "masters", &masters.join(","));
        // By these, a rule recognises a rollout. A master that two `Redlock`s have counts once.
        let mut each = BTreeSet::new();
        for master in masters {
            insert_numbered(&mut each, prefix, "master", master);
        }
        self.series.extend(each);
    }

    /// Sentinel groups often have the same name, and all clusters have the same slots. Only their
    /// servers tell them apart.
    pub(crate) fn add_servers(
        &mut self,
        settings: &Settings,
        servers: impl Iterator<Item = String>,
    ) {
        self.series.extend(servers.map(|value| SettingLabels {
            prefix: SharedSettings::new(settings).key_prefix,
            setting: "server",
            value,
        }));
    }
}

/// Numbers a value that is there already, as in `lock: (2)`. Otherwise a process that gives two
/// `Redlock`s the same value by mistake would look like one that has only the first.
fn insert_numbered(
    series: &mut BTreeSet<SettingLabels>,
    prefix: &str,
    setting: &'static str,
    value: &str,
) {
    let numbered = (2..).map(|number| format!("{value} ({number})"));
    for value in [value.to_owned()].into_iter().chain(numbered) {
        let prefix = prefix.to_owned();
        if series.insert(SettingLabels {
            prefix,
            setting,
            value,
        }) {
            return;
        }
    }
}
