//! A `REDQUORUM_*` variable that nothing reads is refused, unless the command or a container's
//! runtime has set it.

use super::from_env::service_command;
use crate::shell::Host;

const URLS: &str = "put its value into the URLs of REDQUORUM_MASTERS";
const FILE: &str = "unset it, and use the config file";

#[tokio::test]
async fn the_command_and_the_library_name_it_and_the_remedy_but_not_its_value() {
    let (host, _fleet) = Host::with_masters(1).await;
    let service = service_command();
    for (name, remedy) in [
        ("PREFIX", "use REDQUORUM_KEY_PREFIX instead"),
        ("KEYPREFIX", "use REDQUORUM_KEY_PREFIX instead"),
        ("KEY_PERFIX", "use REDQUORUM_KEY_PREFIX instead"),
        ("key-prefix", "use REDQUORUM_KEY_PREFIX instead"),
        ("MASTER", "use REDQUORUM_MASTERS instead"),
        ("MAXTTL", "use REDQUORUM_MAX_TTL instead"),
        ("PASSWORD", "use REDQUORUM_PASSWORD_FILE instead"),
        ("CONFIG_FILE", "use REDQUORUM_CONFIG instead"),
        ("DB", URLS),
        ("PORT", URLS),
        ("URL", URLS),
        ("MASTER_TIMEOUT", FILE),
        ("MAX_HOLD", FILE),
        ("QUORUM", FILE),
        ("LOCK_NAME", FILE),
        ("ENV_FILE", FILE),
        ("", FILE),
    ] {
        let expected = format!("REDQUORUM_{name} is not a known variable; {remedy}");
        // A shell may drop a name with a hyphen, so `env` comes last.
        let env = format!("env REDQUORUM_{name}=hunter2");
        for (program, status) in [("redquorum run a -- touch ran", 65), (&service, 0)] {
            let ran = host.run(&format!("{env} {program}")).await;
            ran.gave(status, &expected).without("hunter2");
        }
    }
    assert!(!host.path("ran").exists());
}

#[tokio::test]
async fn each_subcommand_that_has_settings_refuses_it() {
    let (host, _fleet) = Host::with_masters(1).await;
    for command in ["status", "who a", "list", "unlock a -y", "top -n 1"] {
        let script = format!("REDQUORUM_PREFIX=lock: redquorum {command}");
        host.run(&script).await.gave(65, "REDQUORUM_PREFIX is not");
    }
}

#[tokio::test]
async fn a_value_that_has_slipped_into_the_name_is_not_shown() {
    let host = Host::new(&[]);
    let script = "env 'REDQUORUM_MASTERS: redis://:hunter2@a?db=1' redquorum status";
    let ran = host.run(script).await;
    ran.gave(65, "REDQUORUM_MASTERS… is not").without("hunter2");
}

#[tokio::test]
async fn those_of_a_kubernetes_service_or_a_docker_link_and_empty_ones_are_allowed() {
    let (host, _fleet) = Host::with_masters(1).await;
    let kubernetes = "X_SERVICE_HOST=10.0.0.1 X_SERVICE_PORT=6379 X_SERVICE_PORT_REDIS_TLS=6380 \
        X_PORT=tcp://10.0.0.1:6379 X_PORT_6379_TCP=tcp://10.0.0.1:6379 X_PORT_6379_TCP_PROTO=tcp \
        X_PORT_6379_TCP_PORT=6379 X_PORT_6379_TCP_ADDR=10.0.0.1 X_PORT_53_UDP=udp://10.0.0.1:53";
    let docker = "X_NAME=/web/redquorum X_ENV_REDIS_VERSION=7.2 X_PORT=tcp://10.0.0.1:6379 \
        X_PORT_7000_TCP_START=tcp://10.0.0.1:7000";
    for service in ["REDQUORUM_", "REDQUORUM_REDIS_0_", "REDQUORUM_SERVICE_"] {
        for variables in [kubernetes, docker, "X_PREFIX="] {
            let variables = variables.replace("X_", service);
            let script = format!("{variables} redquorum run a -- {}", service_command());
            host.run(&script).await.gave(0, "\"clients\"");
        }
    }
}

#[tokio::test]
async fn those_that_a_job_inherits_are_allowed() {
    let (host, _fleet) = Host::with_masters(1).await;
    for flags in ["", "--shared", "--permits 2"] {
        let job = format!("redquorum run b {flags} -- {}", service_command());
        let ran = host.run(&format!("redquorum run a {flags} -- {job}")).await;
        ran.gave(0, "\"clients\"");
    }
}
