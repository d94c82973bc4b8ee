//! The progress rules with default settings, under a load that needs a whole CPU.

mod keeping;
mod stalls;
