//! The rules of ARCHITECTURE.md that crate boundaries do not enforce.

use crate::source::{self, Source};

/// Forbids some patterns in part of the source. Paths are prefixes, relative to `src/`.
struct Rule {
    message: &'static str,
    patterns: &'static [&'static str],
    within: &'static [&'static str],
    except: &'static [&'static str],
}

const EVERYWHERE: &[&str] = &[""];

/// Code whose results depend only on its arguments.
const PURE: &[&str] = &[
    "shared/flags/",
    "shared/core/duration.rs",
    "shared/core/host_url.rs",
    "shared/core/membership/",
    "shared/core/recovery/",
    "server/state/apply/",
    "server/state/auth/",
    "server/state/decode.rs",
    "server/state/import/",
    "server/state/lease/",
    "server/state/mvcc/",
    "server/state/replicated/",
    "server/state/standby/",
    "operator/planner/",
    "operator/reconciler/objects/",
];

const RULES: &[Rule] = &[
    Rule {
        message: "pure code must not be async",
        patterns: &["async ", "tokio::", "futures::"],
        within: PURE,
        except: &[],
    },
    Rule {
        message: "pure code must not read a clock",
        patterns: &["Instant::now", "SystemTime", "Timestamp::now", "clock::"],
        within: PURE,
        except: &[],
    },
    Rule { message: "pure code must not use randomness", patterns: &["rand::"], within: PURE, except: &[] },
    Rule {
        message: "pure code must not use the network",
        patterns: &["kvorum_client", "dial::"],
        within: PURE,
        except: &[],
    },
    Rule {
        message: "only the RPC layer of the server may use tonic::Status",
        patterns: &["tonic::Status", "Status::new(", "tonic::{Status"],
        within: &["server/"],
        except: &["server/daemon/rpc/"],
    },
    Rule {
        message: "data files must be accessed through kvorum-storage",
        patterns: &["std::fs", "tokio::fs", "fs::File", "File::open", "File::create", "OpenOptions"],
        within: EVERYWHERE,
        except: &[
            "server/storage/",
            // These use other files, such as configuration, logs and manifests.
            "server/bootstrap/steps/convert/check/",
            "server/daemon/rpc/limits/memory/pressure.rs",
            "server/daemon/server/",
            "shared/client/names/",
            "shared/tls/",
            "tools/",
            "shared/telemetry/",
            "shared/core/text.rs",
            "shared/proto/build.rs",
            "operator/reconciler/platform/local/",
            "operator/reconciler/platform/kubernetes/dns.rs",
            "bin/",
        ],
    },
    Rule {
        message: "a user's file must be read with kvorum_core::text",
        patterns: &["fs::read(", "fs::read_to_string", "from_pem_file", "pem_file_iter", "encoding_rs"],
        within: EVERYWHERE,
        except: &[
            "shared/core/text.rs",
            // These read the files of the operating system.
            "operator/reconciler/platform/kubernetes/dns.rs",
            "server/bootstrap/steps/convert/check/",
            "server/daemon/server/memory_limit.rs",
            "server/storage/fs/reserve.rs",
            "shared/client/names/",
            "tools/bench/",
            // These read files that Kvorum has written, or return a Secret's bytes.
            "operator/reconciler/platform/local/",
            "tools/backup/drill/throwaway.rs",
        ],
    },
    Rule {
        message: "only the controller and the Kubernetes platform may use a Kubernetes client",
        patterns: &["kube::Client", "kube::Api", "kube::{Api", "kube::{Client", "kube::runtime"],
        within: &["operator/"],
        except: &["operator/reconciler/platform/kubernetes", "operator/reconciler/controller"],
    },
    Rule {
        message: "observing must not write Secrets; that belongs to the Secrets stage",
        patterns: &[
            "write_secret",
            "delete_secret",
            "put_secret",
            "request_certificate",
            ".sync(",
            ".sync_",
            ".ensure_",
        ],
        within: &[
            "operator/reconciler/reconcile/observe.rs",
            "operator/reconciler/members/",
            "operator/reconciler/importer.rs",
            "operator/reconciler/platform/kubernetes/observe.rs",
            "operator/reconciler/platform/kubernetes/read.rs",
            "operator/reconciler/platform/kubernetes/topology.rs",
        ],
        except: &[],
    },
    Rule {
        message: "a stage must return a value instead of changing the observation",
        patterns: &["&mut Observed"],
        within: &["operator/"],
        except: &[],
    },
    Rule {
        message: "a program must call a plain entry function, because an async fn is compiled in the crate that polls it",
        patterns: &["async ", "block_on", "tokio::"],
        within: &["bin/"],
        except: &[],
    },
    Rule {
        message: "mvcc must not depend on etcd's protobuf messages",
        patterns: &["kvorum_proto"],
        within: &["server/state/mvcc/"],
        except: &[],
    },
    Rule {
        message: "only the offline commands of kvorumctl may use the bootstrap crate",
        patterns: &["kvorum_bootstrap"],
        within: &["tools/ctl/"],
        except: &["tools/ctl/offline/"],
    },
    Rule {
        message: "the RPC layer must not depend on the code that starts it",
        patterns: &["crate::server"],
        within: &["server/daemon/rpc/"],
        except: &[],
    },
];

const MAX_LINES: usize = 900;

fn rule_violations(file: &Source) -> Vec<String> {
    let is_under = |prefixes: &[&str]| prefixes.iter().any(|prefix| file.path.starts_with(prefix));
    let mut violations = Vec::new();
    for rule in RULES.iter().filter(|rule| is_under(rule.within) && !is_under(rule.except)) {
        for (number, line) in (1..).zip(&file.code) {
            if let Some(pattern) = rule.patterns.iter().find(|pattern| line.contains(**pattern)) {
                violations.push(format!("src/{}:{number}: `{pattern}`: {}", file.path, rule.message));
            }
        }
    }
    violations
}

#[test]
fn modules_follow_the_rules() {
    let violations: Vec<_> = source::all().iter().flat_map(rule_violations).collect();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// Without this, moving a module would silently exempt it.
#[test]
fn rule_paths_exist() {
    let files = source::all();
    for prefix in RULES.iter().flat_map(|rule| rule.within.iter().chain(rule.except)) {
        assert!(files.iter().any(|file| file.path.starts_with(prefix)), "no file matches src/{prefix}");
    }
}

#[test]
fn rules_match_code_but_not_comments_or_strings() {
    let text = "use rand::Rng;\n// rand::Rng\nlet a = \"rand::Rng\";\n";
    let violations = rule_violations(&Source::new("server/state/mvcc/store.rs".into(), text.into()));
    assert_eq!(violations, ["src/server/state/mvcc/store.rs:1: `rand::`: pure code must not use randomness"]);
}

#[test]
fn files_have_a_header_and_a_bounded_length() {
    let mut violations = Vec::new();
    for file in source::all() {
        if !file.text.starts_with("//!") {
            violations.push(format!("src/{}: add a module comment (//!)", file.path));
        }
        if file.text.lines().count() > MAX_LINES {
            violations.push(format!("src/{}: longer than {MAX_LINES} lines; split it", file.path));
        }
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn code_has_no_unfinished_markers() {
    let markers = ["todo!(", "unimplemented!(", "FIXME", "TODO", "XXX", "#[ignore", "#[allow("];
    let mut violations = Vec::new();
    for file in source::all().iter().filter(|file| file.path != "shared/proto/lib.rs") {
        for (number, line) in (1..).zip(file.text.lines()) {
            if let Some(marker) = markers.iter().find(|marker| line.contains(**marker)) {
                violations.push(format!("src/{}:{number}: `{marker}`", file.path));
            }
        }
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}
