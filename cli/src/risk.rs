//! The risks in a set-up that the user has accepted, and the advice on how to accept another.

use std::collections::BTreeSet;
use std::fmt::Display;

use redquorum::environment::parse;
use redquorum::{Config, Fault, InvalidRequest, LockError, Risk, RoundReport};

use crate::exit::Exit;
use crate::output::Output;

const CALENDAR: &str = "--once-per counts fixed periods from 1970 (a month is 30.44 days), so a monthly or yearly job can be \
    skipped or run twice; use --once \"$(date +%Y-%m)\" or --once \"$(date +%Y)\"";

/// The risks that `run` neither refuses nor warns of, and that don't fail `status --strict`.
#[derive(Clone, Default)]
pub struct AcceptedRisks(BTreeSet<Risk>);

impl AcceptedRisks {
    pub fn of(config: &Config) -> Result<Self, Exit> {
        let risks = parse::risks(&config.accept_risk.join(","));
        risks.map(Self).map_err(Exit::Usage)
    }

    pub fn contains(&self, risk: Risk) -> bool {
        self.0.contains(&risk)
    }

    pub fn names(&self) -> Vec<String> {
        self.0.iter().map(Risk::to_string).collect()
    }

    /// The text of a warning or a refusal, followed by the flag that accepts its risk.
    pub fn with_advice(&self, risk: Risk, text: impl Display) -> String {
        // The suggested flag replaces the variable and the file, so it must list their risks too.
        let risks = self.0.iter().copied().chain([risk]);
        let names = Vec::from_iter(risks.map(Risk::name)).join(",");
        format!("{text} (to accept this risk: --accept-risk {names})")
    }

    /// Prints the warning and how to accept its risk, unless that is accepted already.
    pub fn warn(&self, risk: Risk, text: impl Display, output: Output) {
        if !self.contains(risk) {
            output.notice(format!("warning: {}", self.with_advice(risk, text)));
        }
    }

    /// Words a refusal of the library for the command. Other errors stay as they are.
    pub fn explain(&self, exit: Exit) -> Exit {
        let Exit::Lock(error) = &exit else {
            return exit;
        };
        if let LockError::Invalid(InvalidRequest::Calendar { .. }) = error.cause() {
            return Exit::Usage(self.with_advice(Risk::Calendar, CALENDAR));
        }
        let masters = error.report().map(RoundReport::masters).unwrap_or_default();
        let refused = masters.iter().find_map(|master| match master.fault {
            Some(Fault::Unsafe { risk, .. }) if error.is_permanent() => Some(risk),
            _ => None,
        });
        match refused {
            Some(risk) => {
                let text = error.to_string();
                let text = text.replace(&format!("; or accept the risk `{risk}`"), "");
                Exit::Unsafe(self.with_advice(risk, text))
            }
            None => exit,
        }
    }
}
