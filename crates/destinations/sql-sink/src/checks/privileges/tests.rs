use serde_json::{Value, json};

use super::*;

/// Returns a database of the superuser `admin`, with these further facts.
fn database(mut facts: Value) -> catalog::PrivilegeCatalog {
    facts["name"] = "shop".into();
    facts["user"] = "admin".into();
    facts["roles"]["admin"] = json!({ "is_superuser": true, "is_controlled": true });
    serde_json::from_value(facts).unwrap()
}

fn view(owner: &str, readers: &[&str]) -> Value {
    let grant = |name| json!({ "grantee": name, "grantor": owner, "privilege": "SELECT" });
    let grants: Vec<_> = readers.iter().map(grant).collect();
    json!({ "kind": "TABLE", "identity": "s.v", "schema": "s", "name": "v", "owner": owner, "grants": grants })
}

fn fixes(source: Value, target: Value) -> Vec<Fix> {
    compare(&database(source), &database(target), &PrivilegeScope::default()).fixes
}

#[test]
fn surplus_privileges_are_revoked_and_the_owner_comes_last() {
    let roles = json!({ "app": { "is_controlled": true }, "web": {} });
    let fixes = fixes(
        json!({ "roles": roles, "objects": [view("app", &["app", "web"])] }),
        json!({ "roles": roles, "objects": [view("admin", &[""])] }),
    );
    assert!(fixes[0].is_more_open);
    assert_eq!(
        fixes.into_iter().flat_map(|fix| fix.statements).collect::<Vec<_>>(),
        [
            "REVOKE ALL ON TABLE s.v FROM PUBLIC CASCADE;",
            r#"GRANT SELECT ON TABLE s.v TO "admin";"#,
            r#"GRANT SELECT ON TABLE s.v TO "web";"#,
            r#"ALTER TABLE s.v OWNER TO "app";"#,
        ]
    );
}

#[test]
fn a_missing_group_is_listed_with_its_members_and_never_created() {
    let roles = json!({ "readers": {}, "web": { "groups": ["readers"] }, "other": {} });
    let fixes = fixes(
        json!({ "roles": roles, "objects": [view("admin", &["readers"])] }),
        json!({ "objects": [view("admin", &[])] }),
    );
    let names: Vec<_> = fixes.iter().map(|fix| &fix.difference.name).collect();
    assert_eq!(names, ["role readers", "role web", "role readers"]);
    assert_eq!(fixes[2].difference.sql, [r#"GRANT "readers" TO "web";"#]);
    assert!(fixes.iter().all(|fix| fix.statements.is_empty()));
}

#[test]
fn a_vendors_roles_and_default_privileges_are_no_differences() {
    let grant = json!({ "grantee": "neon_superuser", "privilege": "SELECT" });
    let neon = json!({
        "roles": { "cloud_admin": {}, "neon_superuser": { "groups": ["pg_read_all_data"] } },
        "objects": [view("admin", &["neon_superuser"])],
        "defaults": [{ "owner": "cloud_admin", "kind": "TABLES", "grants": [grant] }],
    });
    let plain = database(json!({ "objects": [view("admin", &[])] }));
    let scope = PrivilegeScope::default();
    assert!(!compare(&plain, &database(neon.clone()), &scope).fixes.is_empty());

    let neon = database(neon).without_vendor();
    assert_eq!(compare(&plain, &neon, &scope).fixes, []);
    assert_eq!(compare(&neon, &plain, &scope).fixes, []);
}

#[test]
fn a_copy_without_row_security_gets_no_grants() {
    let mut protected = view("admin", &[""]);
    protected["has_row_security"] = true.into();
    let fixes =
        fixes(json!({ "objects": [protected] }), json!({ "objects": [view("admin", &[])] }));
    assert_eq!((fixes[0].difference.impact, fixes[0].statements.len()), (Impact::Essential, 0));
}

#[test]
fn a_copy_without_row_security_still_reports_its_surplus_grants() {
    let mut protected = view("admin", &["web"]);
    protected["has_row_security"] = true.into();
    let roles = json!({ "web": {} });
    let fixes = fixes(
        json!({ "roles": roles, "objects": [protected] }),
        json!({ "roles": roles, "objects": [view("admin", &[""])] }),
    );
    assert!(fixes[0].is_more_open && fixes[0].statements.is_empty());
    assert!(fixes[0].difference.text().contains("only the target grants SELECT TO PUBLIC"));
}

#[test]
fn a_freeze_is_ignored_a_library_is_left_and_a_token_is_hidden() {
    let settings = ["app.key", "default_transaction_read_only", "session_preload_libraries"]
        .map(|name| json!({ "name": name, "value": "token" }));
    let fixes = fixes(json!({ "settings": settings, "locale": "de_DE" }), json!({ "locale": "C" }));
    let found: Vec<_> =
        fixes.iter().map(|it| (&*it.difference.name, it.statements.len())).collect();
    assert_eq!(
        found,
        [("setting app.key", 1), ("setting session_preload_libraries", 0), ("locale", 0)]
    );
    assert!(!format!("{:?}", fixes[0].difference).contains("token"));
}

#[test]
fn only_the_roles_of_a_policy_are_mapped() {
    let map = RoleMap::parse("web = Site, a b=c").unwrap();
    let dump = |roles| format!("\n--\n\nCREATE POLICY web ON s.web TO {roles} USING (( web ));\n");
    assert_eq!(map.in_dump(dump(r#"web, "a b", d"#)), dump(r#""Site", c, d"#));
    for text in ["web", "=a", "a=b,a=c", "web=PUBLIC"] {
        assert!(RoleMap::parse(text).is_err(), "{text}");
    }
}

#[test]
fn roles_are_mapped_back_unless_they_were_merged() {
    let inverted = |text| RoleMap::parse(text).unwrap().inverted();
    assert_eq!(inverted("a=x,b=y").as_deref(), Some("x=a,y=b"));
    assert_eq!(inverted("a=x,b= x"), None);
}

#[test]
fn only_the_loss_of_all_writes_to_existing_objects_looks_like_a_freeze() {
    let holdings = |oid: &str, privileges: &str| {
        let mut object = view("admin", &[]);
        let grant = |name| json!({ "grantee": "web", "privilege": name });
        object["grants"] = privileges.split(' ').map(grant).collect();
        object["oid"] = oid.into();
        database(json!({ "roles": { "web": {} }, "objects": [object] }))
            .holdings(&PrivilegeScope::default())
    };
    let earlier = holdings("1", "SELECT INSERT DELETE").holdings;
    for (oid, privileges, is_total) in [
        ("1", "SELECT", Some(true)),
        ("1", "SELECT INSERT", Some(false)),
        ("1", "INSERT DELETE", None),
        ("2", "SELECT", None),
    ] {
        let losses = holdings(oid, privileges).losses(&earlier);
        assert_eq!(losses.first().map(|loss| loss.is_total), is_total, "{oid} {privileges}");
    }
}
