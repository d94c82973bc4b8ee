//! Stops the build with one error where the source would give dozens.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=the redquorum command needs a Unix, because it supervises jobs with signals and process groups; \
             on Windows, use WSL or the redquorum library"
        );
    }
}
