use kvorum_api::{AuthStatus, DefaultTls, KvorumClusterStatus};
use kvorum_core::types::ClusterId;

use super::*;
use crate::effective::EffectiveSpec;
use crate::names::Addressing;
use crate::observed::{ProtectionRecord, Volume, VolumeAnnotations};
use crate::protection::{advise, requested_settings, sections_to_publish};
use crate::settings::TlsMode;
use crate::validate::spec_errors;

fn resource(spec: &str) -> Observed {
    let addressing = Addressing::Service { service: "db-members".to_owned(), namespace: "prod".to_owned() };
    Observed { spec: serde_yaml::from_str(spec).unwrap(), addressing, ..Observed::empty() }
}

/// Adds a volume that another resource has left.
fn with_volume(mut observed: Observed, tls: TlsMode, protections: &str) -> Observed {
    let annotations = VolumeAnnotations {
        owner: "earlier".to_owned(),
        cluster_id: Some(ClusterId(1)),
        voters: [0].into(),
        tls,
        protections: serde_yaml::from_str::<ProtectionRecord>(protections).unwrap(),
        ..VolumeAnnotations::unknown(&observed)
    };
    observed.set_volume(observed.member_name(0), Volume::usable(Some(annotations)));
    observed
}

fn with_status(observed: Observed, status: &str) -> Observed {
    let status =
        KvorumClusterStatus { cluster_id: Some("1".to_owned()), ..serde_yaml::from_str(status).unwrap() };
    Observed { last_status: status, ..observed }
}

fn default_tls(observed: &Observed) -> Option<DefaultTls> {
    assess(observed).protections().default_tls
}

fn omitted(observed: Observed) -> Vec<&'static str> {
    assess(&observed).protections().omitted.iter().map(|section| section.name()).collect()
}

#[test]
fn a_new_cluster_is_closed_unless_it_asks() {
    for (spec, expected) in [
        ("{}", Some(DefaultTls::Mutual)),
        ("{disable: [auth, networkPolicy]}", Some(DefaultTls::Mutual)),
        ("{auth: {}}", Some(DefaultTls::Mutual)),
        ("{disable: [tls]}", Some(DefaultTls::Plaintext)),
        ("{auth: {}, bootstrap: {plaintext: true}}", Some(DefaultTls::Plaintext)),
        ("{tls: {}, bootstrap: {plaintext: true}}", None),
    ] {
        let observed = resource(spec);
        assert_eq!(default_tls(&observed), expected, "{spec}");
        assert_eq!(
            assess(&observed).protections().has_tls(),
            expected != Some(DefaultTls::Plaintext),
            "{spec}"
        );
        assert!(!assess(&observed).is_paused(), "{spec}");
    }
}

#[test]
fn a_restored_export_disables_nothing_that_its_volumes_record() {
    let restored = |spec, protections| {
        with_volume(Observed { is_from_export: true, ..resource(spec) }, TlsMode::Off, protections)
    };
    for name in ["auth", "networkPolicy", "tls"] {
        let (spec, record) = (format!("{{disable: [{name}]}}"), format!("sections: [{name}]"));
        let outdated =
            with_volume(Observed { is_from_export: true, ..resource(&spec) }, TlsMode::Off, &record);
        assert_eq!(omitted(outdated.clone()), [name]);
        assert!(advise(&outdated).contains("remove it from spec.disable"));
        assert!(omitted(Observed { is_from_export: false, ..outdated.clone() }).is_empty());
        assert!(omitted(with_status(outdated, &format!("protections: [{name}]"))).is_empty());
    }
    assert!(omitted(restored("{disable: [auth]}", "{}")).is_empty());
    assert!(omitted(restored("{auth: {}}", "sections: [auth]")).is_empty());
}

#[test]
fn the_default_has_the_settings_of_an_empty_section() {
    let settings = |spec| EffectiveSpec::of(&resource(spec)).settings;
    assert_eq!(settings("{}"), settings("{tls: {}}"));
}

#[test]
fn the_status_is_enough_to_derive_the_settings() {
    for spec in ["{}", "{auth: {}}", "{tls: {}}", "{disable: [tls]}"] {
        let observed = resource(spec);
        assert_eq!(
            requested_settings(resource(spec).spec, default_tls(&observed)),
            EffectiveSpec::of(&observed).settings
        );
    }
}

#[test]
fn with_auth_from_the_subchart_only_the_peers_use_tls() {
    let from_subchart = |spec| Observed { is_from_subchart: true, ..resource(spec) };
    assert_eq!(default_tls(&from_subchart("{}")), Some(DefaultTls::Mutual));
    let observed = from_subchart("{auth: {}}");
    let tls = EffectiveSpec::of(&observed).settings.tls();
    assert!(tls.mode == TlsMode::Strict && tls.allow_plaintext_clients && !tls.advertises_https());
    assert_eq!(crate::report::endpoints(&observed), ["http://db-client.prod.svc:2379"]);
}

#[test]
fn existing_data_keeps_the_default_of_its_creation() {
    for spec in ["{}", "{auth: {}}", "{bootstrap: {plaintext: true}}"] {
        for (mode, record, expected) in [
            (TlsMode::Off, "{}", DefaultTls::Plaintext),
            (TlsMode::Strict, "{defaultTls: Mutual}", DefaultTls::Mutual),
            (TlsMode::Strict, "{defaultTls: Peers}", DefaultTls::Peers),
        ] {
            let observed = with_volume(resource(spec), mode, record);
            assert_eq!(
                (default_tls(&observed), assess(&observed).is_paused()),
                (Some(expected), false),
                "{spec} {record}"
            );
        }
        // The status of Kvorum 0.6, after the loss of all volumes.
        assert_eq!(default_tls(&with_status(resource(spec), "{}")), Some(DefaultTls::Plaintext));
    }
}

#[test]
fn retained_volumes_name_the_sections_that_a_spec_omits() {
    let all = "{sections: [auth, tls, networkPolicy]}";
    for (spec, record, expected) in [
        ("{}", all, &["auth", "tls", "networkPolicy"][..]),
        ("{auth: {}, disable: [networkPolicy], bootstrap: {plaintext: true}}", all, &["tls"]),
        ("{auth: {}, tls: {}, networkPolicy: {}}", all, &[]),
        ("{disable: [auth, tls, networkPolicy]}", all, &[]),
        // Kvorum 0.6 recorded only the mode.
        ("{}", "{}", &["tls"]),
    ] {
        assert_eq!(omitted(with_volume(resource(spec), TlsMode::Strict, record)), expected, "{spec}");
    }
}

#[test]
fn the_status_overrules_an_outdated_volume() {
    let outdated = || with_volume(resource("{}"), TlsMode::Strict, "{sections: [auth, tls]}");
    assert_eq!(omitted(with_status(outdated(), "{defaultTls: Plaintext}")), [""; 0]);
    let erased = || with_volume(resource("{}"), TlsMode::Off, "{}");
    assert_eq!(omitted(with_status(erased(), "{protections: [tls]}")), ["tls"]);
    assert_eq!(default_tls(&with_status(erased(), "{defaultTls: Mutual}")), Some(DefaultTls::Mutual));
}

#[test]
fn auth_is_turned_off_only_while_the_spec_asks() {
    let retained = |spec| with_volume(resource(spec), TlsMode::Off, "{sections: [auth]}");
    let mut observed = retained("{disable: [auth]}");
    assert!(crate::auth::is_managed(&observed) && EffectiveSpec::of(&observed).settings.has_credentials());
    assert_eq!(sections_to_publish(&observed), ["auth"]);
    observed.auth.enabled = Some(false);
    assert_eq!(sections_to_publish(&observed), [""; 0]);

    let mut halfway = with_status(resource("{}"), "{}");
    let root_password_secret_ref = kvorum_api::PasswordSecretRef::new("db-root".to_owned());
    halfway.last_status.auth = Some(AuthStatus {
        enabled: true,
        root_password_secret_ref,
        users: Vec::new(),
        roles: Vec::new(),
        login_digest: None,
    });
    assert_eq!(omitted(halfway), ["auth"]);
}

#[test]
fn the_advice_keeps_what_is_disabled_already() {
    let observed = with_volume(resource("{disable: [auth]}"), TlsMode::Strict, "{sections: [tls]}");
    let command = r#"kubectl patch kvorumcluster db --namespace prod --type merge --patch '{"spec":{"disable":["auth","tls"]}}'"#;
    assert!(advise(&observed).ends_with(&format!("`{command}`")), "{}", advise(&observed));
}

#[test]
fn invalid_specs_name_the_fix() {
    let errors = |observed| spec_errors(&observed).join("; ");
    assert!(
        errors(resource("{tls: {}, disable: [tls]}")).contains("spec.disable lists tls, but spec.tls is set")
    );
    assert!(errors(resource("{featureLevel: 0}")).contains("spec.disable: [tls]"));
    assert_eq!(errors(resource("{featureLevel: 0, disable: [tls]}")), "");
    assert_eq!(errors(with_status(resource("{featureLevel: 0}"), "{}")), "");
    let user = || resource("{auth: {users: [{name: db-client}]}}");
    assert!(errors(with_status(user(), "{defaultTls: Mutual}")).contains("use another name"));
    assert!(errors(user()).contains("use another name"));
    assert_eq!(errors(with_status(user(), "{defaultTls: Peers}")), "");
}

#[test]
fn a_confirmation_that_comes_with_a_recreated_resource_is_spent() {
    let mut observed = with_volume(resource("{}"), TlsMode::Off, "{}");
    observed.confirmed.empty = Some("1".to_owned());
    observed.last_status.observed_generation = 0;
    let mut reconcile = |annotation: Option<&str>| {
        observed.confirmed.empty = annotation.map(str::to_owned);
        let is_confirmed = observed.is_data_loss_confirmed();
        observed.last_status.spent_confirmation = observed.spent_confirmation();
        observed.last_status.observed_generation = 1;
        is_confirmed
    };
    let annotations = [Some("1"), Some("1"), None, Some("1"), Some("1")];
    assert_eq!(annotations.map(&mut reconcile), [false, false, false, true, true]);
}
