use super::*;
use crate::{
    http::HttpRequest,
    input::{ID_HEADER, id},
    oracle::Output,
};
use scenario::{EFFECTS, ServiceWorkload};

fn uuid(number: u32) -> String {
    format!("0f8fad5b-d9cb-469f-a165-70867728950{number}")
}

/// Learns the response to the input with this number, which was posted to `/api/orders`.
fn respond(made_ids: &mut MadeIds, (number, starts): (u32, u32), body: &str, location: &str) {
    let headers = vec![(ID_HEADER.to_owned(), id(number))];
    let request = HttpRequest { method: "POST".into(), path: "/api/orders".into(), headers, body: Vec::new() };
    let learned = LearnedIds::of_response(&request, body.as_bytes(), location).unwrap();
    made_ids.learn(&LearnedIds { starts, ..learned });
}

/// Returns the ids of three inputs with these responses. `#` stands for the number of the input.
fn responses(body: &str, location: &str) -> MadeIds {
    let mut made_ids = MadeIds::default();
    for number in 1..=3 {
        let [body, location] = [body, location].map(|text| text.replace('#', &number.to_string()));
        respond(&mut made_ids, (number, 1), &body, &location);
    }
    made_ids
}

fn inputs_of(made_ids: &MadeIds, key: &[u8], value: &str) -> Vec<String> {
    made_ids.inputs_in(&values::of_record(Some(key), Some(value.as_bytes()), &[]), "purchase-events")
}

#[test]
fn word_of_response_is_found_in_any_field_and_constant_is_not() {
    let template = uuid(0).replace("9500", "950#");
    let made_ids = responses(&format!(r#"{{"order": "{template}", "tenant": "{}"}}"#, uuid(9)), "");
    for event in [format!(r#"{{"ref": "order-{}"}}"#, uuid(2)), uuid(2).replace('-', "").to_uppercase()] {
        assert_eq!(inputs_of(&made_ids, uuid(9).as_bytes(), &event), [id(2)], "{event}");
    }
    assert_eq!(inputs_of(&made_ids, uuid(3).parse::<uuid::Uuid>().unwrap().as_bytes(), ""), [id(3)]);

    let made_ids = responses(r#"{"message": "Order ORD-# was created", "at": "10:00:00.12#Z"}"#, "");
    assert_eq!(inputs_of(&made_ids, b"", "Order(code=ORD-1, at=10:00:00.123Z) was created"), [id(1)]);
}

#[test]
fn number_counts_only_in_field_with_most_specific_name() {
    let forms = [(r#"{"id": #, "shopId": 3}"#, ""), (r#"{"data": {"id": #}}"#, ""), ("#", ""), ("", "/api/orders/#")];
    for (body, location) in forms {
        let made_ids = responses(body, location);
        for (key, event) in [
            (&b"1"[..], r#"{"id": 1, "order_id": 2, "shopId": 3, "quantity": 3}"#),
            (b"", r#"{"id": 1, "order": {"id": "2"}}"#),
            (b"", r#"{"id": 1, "payload": "{\"id\": 2}"}"#),
            (b"", r#"{"id": 1, "purchaseId": 2, "eventId": 3}"#),
            (b"1", r#"{"id": 2, "orders": 3}"#),
            (b"", "OrderCreated(orderId=2, quantity=1)"),
            (b"\0\0\0\0\0\0\0\x02", r#"{"quantity": 1}"#),
            (b"", "2"),
        ] {
            assert_eq!(inputs_of(&made_ids, key, event), [id(2)], "{body}{location}: {event}");
        }
        for event in [r#"{"id": 1, "orderId": 4}"#, r#"{"quantity": 1}"#, "(2 rows)"] {
            assert!(inputs_of(&made_ids, b"", event).is_empty(), "{body}{location}: {event}");
        }
    }
}

#[test]
fn number_of_another_table_is_no_main_id_once_it_differs_from_response() {
    let mut made_ids = MadeIds::default();
    for number in 1..=2 {
        let row = vec![("id".to_owned(), (number + 1).to_string().into_bytes())];
        made_ids.learn(&LearnedIds::of_row(&id(number), "outbox", &row).unwrap());
        respond(&mut made_ids, (number, 0), &format!(r#"{{"id": {number}}}"#), "");
    }
    assert_eq!(inputs_of(&made_ids, b"", "2"), [id(2)]);
    assert_eq!(inputs_of(&made_ids, b"", r#"{"outboxId": 2}"#), [id(1)]);
}

/// Returns the inputs of outputs, each of which is its destination and its text.
fn attribute(made_ids: &MadeIds, unacknowledged: &[u32], outputs: &[(&str, String)]) -> Result<Vec<String>, String> {
    let service = ServiceWorkload { input_url: Some("http://localhost:{port}".into()), ..ServiceWorkload::new("") };
    let output = |(topic, text): &(&str, String)| Output {
        topic: (*topic).into(),
        values: values::of_message(text.as_bytes()),
        ..Output::default()
    };
    let mut outputs: Vec<Output> = outputs.iter().map(output).collect();
    let unacknowledged: Vec<String> = unacknowledged.iter().copied().map(id).collect();
    attribute_outputs(made_ids, &service, &Vec::from_iter(&unacknowledged), &mut outputs)?;
    Ok(outputs.iter().map(|output| output.ids.join(" ")).collect())
}

#[test]
fn unknown_id_goes_to_unacknowledged_input_and_is_refused_without_one() {
    let mut made_ids = MadeIds::default();
    respond(&mut made_ids, (1, 1), &uuid(1), "");
    let outputs = [("out", uuid(1)), ("out", "heartbeat".into()), (EFFECTS, uuid(1)), (EFFECTS, uuid(2))];

    assert_eq!(attribute(&made_ids, &[2], &outputs).unwrap(), [id(1), String::new(), id(1), id(2)]);
    assert!(attribute(&made_ids, &[], &outputs).unwrap_err().contains("is the id of no input"));
}

#[test]
fn id_that_a_later_process_reuses_rules_out_a_verdict() {
    for body in ["1", "ORD-1"] {
        let mut made_ids = MadeIds::default();
        respond(&mut made_ids, (1, 1), body, "");
        respond(&mut made_ids, (2, 2), body, "");

        let why = attribute(&made_ids, &[], &[("out", body.into())]).unwrap_err();
        assert!(why.starts_with(&format!("it has given the id {body} to gr-000001 and gr-000002")), "{why}");
    }
}

#[test]
fn unknown_id_goes_to_latest_input_of_an_insert_that_has_skipped_rows() {
    let mut made_ids = MadeIds::default();
    respond(&mut made_ids, (1, 1), &uuid(1), "");
    for number in 1..=3 {
        made_ids.learn(&LearnedIds::unseen(&id(number)));
    }
    assert_eq!(attribute(&made_ids, &[], &[("out", uuid(1)), ("out", uuid(3))]).unwrap(), [id(1), id(3)]);
}
