use super::*;

/// A registry that checks after each call that its log, also when compacted, yields its state.
#[derive(Default)]
struct Fixture {
    state: RegistryState,
    log: Vec<(String, Option<String>)>,
}

impl Fixture {
    /// Returns the reply, or the error code.
    fn send(&mut self, call: &str, body: Value) -> Value {
        let (method, target) = call.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = ApiRequest::new(method, path, query, body.to_string().into()).unwrap();
        let decision = match decide(&self.state, &request) {
            Ok(decision) => decision,
            Err(error) => return json!(error.code as u16),
        };
        for record in decision.records {
            let (key, value) = record.encode();
            self.state.apply(record);
            assert!(self.state.has_replayed(key.as_bytes(), value.as_deref().map(str::as_bytes)), "{key}");
            self.log.push((key, value));
        }
        for is_compacted in [false, true] {
            let mut loaded = RegistryState::default();
            for (at, (key, value)) in self.log.iter().enumerate() {
                if !is_compacted || (value.is_some() && self.log[at + 1..].iter().all(|(later, _)| later != key)) {
                    loaded.replay(key.as_bytes(), value.as_deref().map(str::as_bytes));
                }
            }
            assert_eq!(loaded, self.state, "{call}");
        }
        match decision.reply {
            Reply::Json(value) => value,
            Reply::Text(text) => text.into(),
        }
    }

    fn call(&mut self, call: &str) -> Value {
        self.send(call, Value::Null)
    }

    /// Returns the id, or the error code.
    fn register(&mut self, subject: &str, body: Value) -> Value {
        let reply = self.send(&format!("POST /subjects/{subject}/versions"), body);
        reply.get("id").unwrap_or(&reply).clone()
    }

    fn append(&mut self, key: &str, value: Option<Value>) {
        let value = value.map(|value| value.to_string());
        let before = self.state.clone();
        let is_skipped = before.has_replayed(key.as_bytes(), value.as_deref().map(str::as_bytes));
        self.state.replay(key.as_bytes(), value.as_deref().map(str::as_bytes));
        assert!(!is_skipped || self.state == before, "{key} has an effect");
        self.log.push((key.to_owned(), value));
    }
}

fn avro(name: &str) -> Value {
    json!({"schema": json!(name).to_string()})
}

fn rules() -> Value {
    json!({"domainRules": [{"name": "encrypt", "kind": "TRANSFORM", "type": "ENCRYPT"}]})
}

fn with(body: Value, more: Value) -> Value {
    crate::record::merged(body, more)
}

#[test]
fn schema_keeps_its_id_across_subjects_and_soft_deletion() {
    let mut registry = Fixture::default();
    for (subject, name, id) in [("a", "int", 1), ("a", "long", 2), ("a", "int", 1), ("b%2Fc", "long", 2)] {
        assert_eq!(registry.register(subject, avro(name)), id);
    }
    assert_eq!(registry.log[0].0, r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
    for (call, expected) in [
        ("GET /schemas/ids/2/subjects", json!(["a", "b/c"])),
        ("GET /subjects?subjectPrefix=:*:&offset=1&limit=-1", json!(["b/c"])),
        ("DELETE /subjects/a/versions/2?permanent=true", json!(40407)),
        ("DELETE /subjects/a/versions/latest", json!(2)),
        ("DELETE /subjects/a/versions/2", json!(40406)),
        ("GET /subjects/a/versions/2", json!(40402)),
        ("GET /subjects/a/versions/0", json!(42202)),
        ("DELETE /subjects/a?permanent=true", json!(40405)),
        ("DELETE /subjects/a", json!([1])),
        ("DELETE /subjects/a", json!(40404)),
        ("GET /subjects/a/versions", json!(40401)),
        ("GET /subjects/a/versions?deleted=True", json!([1, 2])),
        ("GET /subjects?deletedOnly=true", json!(["a"])),
        ("GET /schemas/ids/1/schema", json!("\"int\"")),
    ] {
        assert_eq!(registry.call(call), expected, "{call}");
    }
    assert_eq!(registry.register("a", avro("int")), 1);
    assert_eq!(registry.call("GET /subjects/a/versions"), json!([3]));
}

#[test]
fn id_goes_to_no_other_schema_after_hard_deletion_or_by_import() {
    let mut registry = Fixture::default();
    registry.register("a", avro("int"));
    let exported = registry.call("GET /subjects/a/versions/1");
    registry.send("PUT /config/a", json!({"compatibility": "none"}));
    registry.call("DELETE /subjects/a");
    assert_eq!(registry.call("DELETE /subjects/a?permanent=true"), json!([1]));
    assert_eq!([registry.call("GET /schemas/ids/1"), registry.call("GET /config/a")], [40403, 40408]);
    assert_eq!(registry.register("a", avro("long")), 2);
    assert_eq!(registry.register("b", exported.clone()), 42205);
    assert_eq!(registry.send("PUT /mode", json!({"mode": "IMPORT"})), 42205);
    registry.send("PUT /mode?force=true", json!({"mode": "IMPORT"}));
    for wanted in [json!({}), json!({"id": 1}), json!({"id": 2}), json!({"id": 9, "version": 1})] {
        assert_eq!(registry.register("a", with(avro("string"), wanted)), 42205);
    }
    assert_eq!(registry.register("a", with(avro("string"), json!({"id": 9, "guid": exported["guid"]}))), 42207);
    assert_eq!(registry.register("b", exported), 1);
    assert_eq!(registry.register("a", with(avro("string"), json!({"id": i32::MAX, "version": i32::MAX}))), i32::MAX);
    registry.call("DELETE /mode");
    assert_eq!([registry.register("c", avro("null")), registry.register("a", avro("bytes"))], [42205, 42205]);
}

#[test]
fn id_and_guid_do_not_return_when_reference_names_another_schema() {
    let mut registry = Fixture::default();
    let fixed = |size| json!({"schema": json!({"type": "fixed", "name": "Id", "size": size}).to_string()});
    let list = json!({"schema": r#"["Id"]"#, "references": [{"name": "Id", "subject": "id", "version": 1}]});
    let [old, new] = [4, 8].map(|size| {
        registry.register("id", fixed(size));
        let version = registry.send("POST /subjects/list/versions", list.clone());
        for target in ["list", "list?permanent=true", "id", "id?permanent=true"] {
            registry.call(&format!("DELETE /subjects/{target}"));
        }
        version
    });
    assert_ne!(old["guid"], new["guid"]);
    registry.register("id", fixed(8));
    registry.send("PUT /mode/list", json!({"mode": "IMPORT"}));
    assert_eq!([old, new].map(|version| registry.register("list", version)), [42205, 4]);
}

#[test]
fn references_are_not_copied_beyond_their_limit() {
    let mut registry = Fixture::default();
    registry.register("a", json!({"schema": json!({"type": "int", "x": "x".repeat(50_000)}).to_string()}));
    let references: Value = (0..100).map(|it| json!({"name": it.to_string(), "subject": "a", "version": 1})).collect();
    let definition = serde_json::from_value(with(avro("int"), json!({"references": references}))).unwrap();
    assert!(registry.state.resolve(&definition).is_err());
}

#[test]
fn guid_differs_when_two_formats_have_same_text() {
    let mut registry = Fixture::default();
    for format in ["AVRO", "JSON"] {
        let body = json!({"schemaType": format, "schema": r#"{"type":"string","title":"a"}"#});
        let guid = registry.send(&format!("POST /subjects/{format}/versions"), body)["guid"].clone();
        assert_eq!(registry.call(&format!("GET /schemas/guids/{}", guid.as_str().unwrap()))["schemaType"], format);
    }
}

#[test]
fn level_selects_versions_and_directions() {
    for (level, expected) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [false, true, true]),
        ("FORWARD", [true, true, false]),
        ("FULL", [false, true, false]),
        ("BACKWARD_TRANSITIVE", [false, false, true]),
        ("FORWARD_TRANSITIVE", [true, false, false]),
        ("FULL_TRANSITIVE", [false, false, false]),
    ] {
        let mut registry = Fixture::default();
        registry.send("PUT /config", json!({"compatibility": "NONE"}));
        assert_eq!(["int", "double", "long"].map(|name| registry.register("a", avro(name))), [1, 2, 3]);
        registry.send("PUT /config/a", json!({"compatibility": level}));
        let test = |name| registry.send("POST /compatibility/subjects/a/versions", avro(name))["is_compatible"].clone();
        assert_eq!(["int", "long", "double"].map(test), expected, "{level}");
        assert_eq!(registry.register("a", avro("string")), if level == "NONE" { 4 } else { 409 });
    }
}

#[test]
fn version_stays_while_another_refers_to_it() {
    let mut registry = Fixture::default();
    let references = json!([{"name": "Id", "subject": "id", "version": -1}]);
    let list = json!({"schema": r#"{"type":"array","items":"Id"}"#, "references": references});
    assert_eq!(registry.register("list", list.clone()), 42201);
    registry.register("id", json!({"schema": r#"{"type":"fixed","name":"Id","size":4}"#}));
    assert_eq!(registry.register("list", list), 2);
    assert_eq!(registry.call("GET /subjects/id/versions/1/referencedby"), json!([2]));
    for query in ["", "?permanent=true"] {
        let deleted = ["id", "list", "id"].map(|subject| registry.call(&format!("DELETE /subjects/{subject}{query}")));
        assert_eq!(json!(deleted), json!([42206, [1], [1]]));
    }
}

#[test]
fn direct_reference_wins_over_indirect_one_of_same_name() {
    let mut registry = Fixture::default();
    let to = |name, subject| json!({"name": name, "subject": subject, "version": 1});
    registry.register("near", json!({"schema": r#"{"type":"fixed","name":"Id","size":4}"#}));
    registry.register("far", json!({"schema": r#"{"type":"fixed","name":"Id","size":8}"#}));
    let list = r#"{"type":"array","items":"Id"}"#;
    assert_eq!(registry.register("list", json!({"schema": list, "references": [to("Id", "far")]})), 3);
    let definition = json!({"schema": list, "references": [to("Id", "near"), to("List", "list")]});
    let resolved = registry.state.resolve(&serde_json::from_value(definition).unwrap()).unwrap();
    assert!(resolved.iter().find(|it| it.name == "Id").unwrap().text.contains('4'));
}

#[test]
fn read_only_mode_admits_only_known_schemas() {
    let mut registry = Fixture::default();
    registry.register("a", avro("int"));
    registry.send("PUT /mode/a", json!({"mode": "READWRITE"}));
    registry.send("PUT /mode", json!({"mode": "READONLY_OVERRIDE"}));
    assert_eq!(["int", "long"].map(|name| registry.register("a", avro(name))), [1, 42205]);
    assert_eq!([registry.call("DELETE /subjects/a"), registry.call("DELETE /config")], [42205, 42205]);
    registry.send("PUT /mode", json!({"mode": "READONLY"}));
    assert_eq!(["a", "b"].map(|subject| registry.register(subject, avro("long"))), [2, 42205]);
}

#[test]
fn missing_features_and_bad_input_are_refused() {
    let mut registry = Fixture::default();
    for (call, body, code) in [
        ("POST /subjects/a/versions", with(avro("int"), json!({"ruleSet": rules()})), 422),
        ("POST /subjects/a/versions?force=true", avro("int"), 422),
        ("POST /subjects/:.other:a/versions", avro("int"), 422),
        ("POST /subjects/a%00/versions", avro("int"), 42208),
        ("POST /subjects/a/versions", json!({"schema": "[".repeat(100_000)}), 42201),
        ("POST /subjects/a/versions", json!([]), 400),
        ("PUT /config", json!({"alias": "b"}), 422),
        ("PUT /config", json!({"compatibility": "SOME"}), 42203),
        ("PUT /mode", json!({"mode": "FORWARD"}), 42204),
        ("GET /associations/resources/-/orders?resourceType=topic&associationType=value", Value::Null, 404),
        ("GET /exporters", Value::Null, 404),
    ] {
        assert_eq!(registry.send(call, body), code, "{call}");
    }
    let body = with(avro("int"), json!({"ruleSet": null, "id": -1}));
    assert_eq!(registry.send("POST /subjects/a/versions?force=false", body)["id"], 1);
}

#[test]
fn records_of_confluent_are_served_unless_they_need_missing_feature() {
    let mut registry = Fixture::default();
    let key = |subject| json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}).to_string();
    registry.append("no registry's key", Some(json!(1)));
    registry.append(&key("a"), Some(json!({"subject": "a", "version": 1, "id": 7, "schema": " \"int\""})));
    assert_eq!(registry.register("a", avro("int")), 7);
    registry.append(r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}"#, Some(json!({"version": 1})));
    registry.append(&key("b"), Some(with(avro("long"), json!({"id": 7}))));
    assert_eq!(registry.call("GET /schemas/ids/7"), 50001);
    registry.append(&key("b"), Some(with(avro("long"), json!({"id": 8, "ruleSet": rules()}))));
    registry.append(&key(":.other:a"), Some(with(avro("long"), json!({"id": 7}))));
    assert_eq!(registry.call("GET /subjects"), json!(["b"]));
    assert_eq!(registry.call("GET /subjects/b/versions/latest"), 50001);
    assert_eq!(registry.call("GET /schemas/ids/8"), 50001);
    assert_eq!(registry.call("GET /schemas/ids/7/schema"), " \"int\"");
    assert_eq!(registry.register("b", avro("long")), 50001);
    assert_eq!(registry.register("c", avro("long")), 9);
    registry.send("PUT /mode/d", json!({"mode": "IMPORT"}));
    assert_eq!(registry.register("d", with(avro("string"), json!({"id": 8}))), 50001);

    registry.append(&key("b"), Some(with(avro("long"), json!({"id": 8}))));
    assert_eq!(registry.call("GET /subjects/b/versions/latest")["id"], 8);
}

#[test]
fn unusable_default_settings_stop_changes_and_verdicts_but_no_reads() {
    let mut registry = Fixture::default();
    registry.register("a", avro("int"));
    registry.append(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, Some(json!({"defaultRuleSet": rules()})));
    assert_eq!(registry.register("a", avro("int")), 1);
    assert_eq!(registry.register("a", avro("long")), 50001);
    assert_eq!(registry.send("POST /compatibility/subjects/a/versions", avro("long")), 50001);
}

#[test]
fn import_keeps_positions_of_protobuf_messages_when_subject_normalizes() {
    let text = "syntax = 'proto3'; message M { repeated AEntry a = 1;
                message AEntry { option map_entry = true; string key = 1; string value = 2; } message N {} }";
    let body = json!({"schemaType": "PROTOBUF", "schema": text});
    let mut registry = Fixture::default();
    registry.send("PUT /config", json!({"normalize": true}));
    registry.send("PUT /mode/imported", json!({"mode": "IMPORT"}));
    assert_eq!(registry.register("new", body.clone()), 1);
    assert_eq!(registry.register("imported", with(body, json!({"id": 7}))), 7);
    let has_entry = |id| registry.call(&format!("GET /schemas/ids/{id}")).to_string().contains("message AEntry");
    assert_eq!([1, 7].map(has_entry), [false, true]);
}

#[test]
fn parameters_and_fields_are_ignored_unless_they_ask_for_missing_feature() {
    let mut registry = Fixture::default();
    let unused = json!({"ruleSet": {"domainRules": []}, "schemaTagsToAdd": [], "propagateSchemaTags": false});
    assert_eq!(registry.register("a", with(avro("int"), unused)), 1);
    assert_eq!(registry.call("GET /schemas/ids/1/subjects?normalize=true&_=17"), json!(["a"]));
    assert_eq!(registry.call("GET /schemas?ruleType=ENCRYPT"), 422);
    assert_eq!(registry.send("PUT /config", json!({"validateFields": false})), json!({}));
    assert_eq!(registry.send("PUT /config", json!({"validateFields": true})), 422);
}

#[test]
fn metadata_is_stored_and_inherited_and_not_needed_for_lookup() {
    let mut registry = Fixture::default();
    let numbered = json!({"properties": {"confluent:version": "1", "owner": "billing"}});
    let owned = json!({"properties": {"owner": "billing"}});
    assert_eq!(registry.register("a", with(avro("int"), json!({"metadata": numbered}))), 1);
    assert_eq!(registry.call("GET /schemas/ids/1")["metadata"], numbered);
    assert_eq!(registry.register("a", with(avro("int"), json!({"metadata": owned}))), 1);
    assert_eq!(registry.send("POST /subjects/a", avro("int"))["id"], 1);

    assert_eq!(registry.register("a", avro("long")), 2);
    assert_eq!(registry.call("GET /schemas/ids/2")["metadata"], owned);
    assert_eq!(registry.register("a", with(avro("long"), json!({"metadata": {"tags": null}}))), 3);
    assert_eq!(registry.call("DELETE /subjects/a"), json!([1, 2, 3]));
}

#[test]
fn lookup_finds_avro_schema_whose_references_are_inlined() {
    let mut registry = Fixture::default();
    let id = |size: u32| json!({"type": "fixed", "name": "Id", "namespace": "common", "size": size});
    let order = |first: Value| {
        let fields = json!([{"name": "id", "type": first}, {"name": "parent", "type": "common.Id"}]);
        json!({"schema": json!({"type": "record", "name": "Order", "namespace": "shop", "fields": fields}).to_string()})
    };
    let references = json!({"references": [{"name": "common.Id", "subject": "id", "version": 1}]});
    registry.register("id", json!({"schema": id(4).to_string()}));
    assert_eq!(registry.register("order", with(order(json!("common.Id")), references)), 2);

    assert_eq!(registry.send("POST /subjects/order", order(id(4)))["id"], 2);
    assert_eq!(registry.register("order", order(id(4))), 2);
    assert_eq!(registry.send("POST /subjects/order", order(id(8))), 40403);
    assert_eq!(registry.call("GET /schemas/ids/2/schema?format=resolved"), order(id(4))["schema"]);
}

#[test]
fn invalid_avro_namespace_needs_import_or_disabled_validation() {
    let mut registry = Fixture::default();
    let body = json!({"schema": r#"{"type":"record","name":"R","namespace":"my-db.sales","fields":[]}"#});
    assert_eq!(registry.register("a", body.clone()), 42201);
    registry.send("PUT /config/a", json!({"validateNewSchemas": false}));
    assert_eq!(registry.register("a", body.clone()), 1);
    registry.send("PUT /mode/b", json!({"mode": "IMPORT"}));
    assert_eq!(registry.register("b", with(body, json!({"id": 1}))), 1);
}

#[test]
fn unknown_fields_and_formats_are_ignored_and_flags_may_be_quoted() {
    let mut registry = Fixture::default();
    assert_eq!(registry.register("a", with(avro("int"), json!({"name": "a", "version": "1"}))), 1);
    assert_eq!(registry.call("GET /schemas/ids/1/schema?format=pretty"), r#""int""#);
    let config = json!({"normalize": "true", "validateRules": true, "compatibilityPolicy": "STRICT"});
    assert_eq!(registry.send("PUT /config", config), json!({"normalize": true}));
    assert_eq!(registry.send("PUT /config", json!({"compatibilityPolicy": "LENIENT"})), 422);
}

#[test]
fn search_finds_latest_version_with_own_and_configured_metadata() {
    let mut registry = Fixture::default();
    let major = |number: &str| json!({"metadata": {"properties": {"major": number}}});
    registry.send("PUT /config", json!({"defaultMetadata": {"properties": {"major": "1", "team": "none"}}}));
    registry.send("PUT /config/a", json!({"overrideMetadata": {"properties": {"team": "billing"}}}));
    assert_eq!(registry.register("a", major("2")), 42201);
    for (body, id) in [(avro("int"), 1), (avro("long"), 2), (major("2"), 3), (major("2"), 3)] {
        assert_eq!(registry.register("a", body), id);
    }

    assert_eq!(registry.call("GET /subjects/a/metadata?key=major&value=1&key=team&value=billing")["id"], 2);
    registry.call("DELETE /subjects/a/versions/3");
    assert_eq!(registry.call("GET /subjects/a/metadata?key=major&value=2"), 40403);
    assert_eq!(registry.call("GET /subjects/a/metadata?key=major&value=2&deleted=true")["schema"], r#""long""#);
    assert_eq!(registry.call("GET /subjects/a/versions?deletedAsNegative=true"), json!([1, 2, -3]));
}
