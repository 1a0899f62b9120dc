use super::*;

const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";
const STARTUP: &[u8] = b"\0\0\0\x09\0\x03\0\0\0";
const GREETING: &[u8] = b"\x05\0\0\0\x0a8.4\0";

fn postgres(kind: u8, body: &str) -> Vec<u8> {
    [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
}

fn mysql(sequence: u8, payload: &str) -> Vec<u8> {
    [&[payload.len() as u8, 0, 0, sequence][..], payload.as_bytes()].concat()
}

/// Sends bytes one at a time, and describes the requests that they make.
fn send(conversation: &mut Conversation, bytes: &[u8]) -> Vec<String> {
    let requests = bytes.chunks(1).filter_map(|byte| conversation.read_request(byte, &MadeIds::default()));
    requests.map(|request| format!("{:?}: {} [{}]", request.effect, request.operation, request.ids.join(" "))).collect()
}

#[test]
fn postgres_commit_has_ids_that_its_transaction_has_read() {
    let mut conversation = Conversation::default();
    assert_eq!(conversation.read_request(SSL_REQUEST, &MadeIds::default()), None);
    assert_eq!(conversation.read_request(STARTUP, &MadeIds::default()), None);
    let poll = postgres(b'Q', "BEGIN; SELECT * FROM outbox FOR UPDATE\0");
    assert_eq!(send(&mut conversation, &poll), ["Reads: SELECT outbox []"]);
    conversation.read_response(&postgres(b'D', " gr-000007"), &MadeIds::default());

    let messages =
        [(b'P', "s1\0DELETE FROM outbox WHERE id = $1\0"), (b'B', "\0s1\0"), (b'E', "\0"), (b'Q', "COMMIT\0")];
    let requests = send(&mut conversation, &messages.map(|(kind, body)| postgres(kind, body)).concat());
    assert_eq!(requests, ["Writes: DELETE outbox [gr-000007]", "Commits: COMMIT of DELETE outbox [gr-000007]"]);
    assert_eq!(
        conversation.read_response(&postgres(b'E', "SERROR\0C40001\0\0"), &MadeIds::default()).error.unwrap(),
        "SQLSTATE 40001"
    );
}

#[test]
fn mysql_write_commits_only_with_autocommit() {
    let mut conversation = Conversation::default();
    conversation.read_response(GREETING, &MadeIds::default());
    send(&mut conversation, &[mysql(1, "\x03\x02\0\0"), mysql(0, "\x16INSERT INTO `orders` VALUES (?)")].concat());
    conversation.read_response(&mysql(1, "\0\x05\0\0\0"), &MadeIds::default());

    let execute = mysql(0, "\x17\x05\0\0\0\x09gr-000001");
    assert_eq!(send(&mut conversation, &execute), ["Commits: INSERT orders [gr-000001]"]);
    let transaction = [mysql(0, "\x03\0\x01SET autocommit=0"), execute, mysql(0, "\x03commit")].concat();
    let requests = send(&mut conversation, &transaction);
    assert_eq!(requests, ["Writes: INSERT orders [gr-000001]", "Commits: COMMIT of INSERT orders [gr-000001]"]);
}

#[test]
fn redis_write_waits_for_exec() {
    let commands =
        b"*1\r\n$4\r\nPING\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nincr\r\n$9\r\ngr-000002\r\n*1\r\n$4\r\nEXEC\r\n";
    let requests = send(&mut Conversation::default(), commands);
    assert_eq!(requests, ["Writes: INCR [gr-000002]", "Commits: EXEC of INCR [gr-000002]"]);
}

#[test]
fn unreadable_bytes_are_one_request_of_unknown_effect() {
    let tls = [SSL_REQUEST, &b"\x16\x03\x01\x02\0\x01\0"[..]].concat();
    for bytes in [&tls[..], b"set a 0 0 1\r\n", b"*0\r\n", b"*\x01\0\0", b"*1\r\n$-1\r\n", b"\0\0\0\0\0\x03\0\0"] {
        assert_eq!(
            Conversation::default().read_request(bytes, &MadeIds::default()).unwrap().effect,
            CallEffect::Unknown,
            "{bytes:?}"
        );
    }
}

#[test]
fn statement_is_named_by_verb_and_table() {
    let write = |name: &str| Statement::Write(name.into());
    for (text, expected) in [
        ("-- name: Save :exec\nINSERT INTO \"shop\".\"Orders_3\"(id) VALUES ('a\\'; commit')", write("INSERT orders")),
        ("WITH due AS (SELECT id FROM outbox FOR UPDATE) UPDATE outbox SET sent = true", write("UPDATE outbox")),
        ("select count(*) from (select 1 from orders) t", Statement::Read("SELECT orders".into())),
        ("/* ping */ SELECT 1;", Statement::Other),
        ("ROLLBACK TO SAVEPOINT one", Statement::Other),
        ("SET @@session.autocommit = OFF", Statement::SetAutocommit(false)),
    ] {
        assert_eq!(sql::statements(text.as_bytes(), sql::Dialect::Mysql), [expected], "{text}");
    }
}

/// Describes the changes that a response shows to be committed.
fn changes(conversation: &mut Conversation, response: &[u8]) -> Vec<String> {
    let changes = conversation.read_response(response, &MadeIds::default()).changes;
    changes.iter().map(|change| format!("{} {}", change.operation, change.rows)).collect()
}

#[test]
fn postgres_rows_count_once_they_are_committed() {
    let mut conversation = Conversation::default();
    conversation.read_request(STARTUP, &MadeIds::default());
    for (query, tag, expected) in [
        ("UPDATE outbox SET due = now()", "UPDATE 0", &[][..]),
        ("INSERT INTO outbox VALUES (1), (2)", "INSERT 0 2", &["INSERT outbox 2"]),
        ("BEGIN; DELETE FROM outbox", "DELETE 2", &[]),
        ("ROLLBACK", "ROLLBACK", &[]),
        ("BEGIN; DELETE FROM outbox", "DELETE 1", &[]),
        ("COMMIT", "COMMIT", &["DELETE outbox 1"]),
        ("BEGIN; DELETE FROM outbox", "DELETE 1", &[]),
        ("COMMIT", "ROLLBACK", &[]),
    ] {
        conversation.read_request(&postgres(b'Q', &format!("{query}\0")), &MadeIds::default());
        assert_eq!(changes(&mut conversation, &postgres(b'C', &format!("{tag}\0"))), expected, "{query}");
    }
}

#[test]
fn postgres_response_to_begin_is_not_that_to_the_next_statement() {
    let mut conversation = Conversation::default();
    conversation.read_request(STARTUP, &MadeIds::default());
    let begun = [postgres(b'C', "BEGIN\0"), postgres(b'Z', "T")].concat();
    assert!(conversation.only_confirms_begin(&begun));
    assert!(!conversation.only_confirms_begin(&[begun, postgres(b'C', "DELETE 1\0")].concat()));
}

#[test]
fn mysql_rows_are_those_of_the_ok_packet() {
    let mut conversation = Conversation::default();
    conversation.read_response(GREETING, &MadeIds::default());
    send(&mut conversation, &[mysql(1, "\x03\x02\0\0"), mysql(0, "\x03DELETE FROM outbox")].concat());
    assert_eq!(changes(&mut conversation, &mysql(1, "\0\x03\0\x02\0\0\0")), ["DELETE outbox 3"]);
}

/// Returns the count and the values of a DataRow or a Bind.
fn cells(values: &[&str]) -> String {
    let with_lengths = values.iter().map(|value| format!("\0\0\0{}{value}", char::from(value.len() as u8)));
    format!("\0{}{}", char::from(values.len() as u8), with_lengths.collect::<String>())
}

fn description(column: &str) -> Vec<u8> {
    postgres(b'T', &format!("\0\x01{column}\0{}", "\0".repeat(18)))
}

/// Passes a request and its response, as the host does. Returns the ids in the response.
fn exchange(conversation: &mut Conversation, made_ids: &mut MadeIds, request: &[u8], response: &[u8]) -> Vec<String> {
    conversation.read_request(request, made_ids);
    let ids = conversation.read_response(response, made_ids).ids;
    for learned in conversation.take_learned_ids() {
        made_ids.learn(&learned);
    }
    ids
}

#[test]
fn postgres_returned_id_is_learned_without_a_further_description_and_found_in_a_poll() {
    let mut conversation = Conversation::default();
    let mut made_ids = MadeIds::default();
    conversation.read_request(STARTUP, &made_ids);
    let prepare = postgres(b'P', "s1\0insert into orders (customer) values ($1) RETURNING *\0\0\0");
    exchange(&mut conversation, &mut made_ids, &prepare, &description("id"));
    for (input, returned) in [("gr-000001", "7"), ("gr-000002", "\0\0\0\0\0\0\0\x08")] {
        let execute = [postgres(b'B', &format!("\0s1\0\0\0{}", cells(&[input]))), postgres(b'E', "\0")].concat();
        exchange(&mut conversation, &mut made_ids, &execute, &postgres(b'D', &cells(&[returned])));
    }

    for (column, cell, inputs) in
        [("order_id", "8", "gr-000002"), ("event", r#"{"id": 7}"#, "gr-000001"), ("id", "7", "")]
    {
        let poll = postgres(b'Q', "SELECT * FROM outbox\0");
        let rows = [description(column), postgres(b'D', &cells(&[cell]))].concat();
        assert_eq!(exchange(&mut conversation, &mut made_ids, &poll, &rows).join(" "), inputs, "{column}");
    }
}

#[test]
fn mysql_ids_are_learned_from_each_row_and_from_the_ok_packet_but_other_data_is_not() {
    let mut conversation = Conversation::default();
    let mut made_ids = MadeIds::default();
    conversation.read_response(GREETING, &made_ids);
    send(&mut conversation, &mysql(1, "\x03\x02\0\0"));
    let batch =
        "\x03INSERT INTO orders (id, note, customer) VALUES ('A1', 'x), 9', 'gr-000001'), ('A2', f(1, 2), 'gr-000002')";
    exchange(&mut conversation, &mut made_ids, &mysql(0, batch), &mysql(1, "\0\x02\0"));
    let single = "\x03INSERT INTO orders (customer) VALUES ('gr-000003')";
    exchange(&mut conversation, &mut made_ids, &mysql(0, single), &mysql(1, "\0\x01\x11"));

    for (number, made) in [(1, "A1"), (2, "A2"), (3, "17")] {
        assert_eq!(Vec::from_iter(made_ids.of_input(&input::id(number))), [made]);
    }
}

#[test]
fn postgres_insert_that_skips_a_row_gives_no_input_a_certain_id() {
    let mut conversation = Conversation::default();
    let made_ids = MadeIds::default();
    conversation.read_request(STARTUP, &made_ids);
    let insert =
        "INSERT INTO orders (customer) VALUES ('gr-000001'), ('gr-000002') ON CONFLICT DO NOTHING RETURNING id\0";
    conversation.read_request(&postgres(b'Q', insert), &made_ids);
    conversation.read_response(&[description("id"), postgres(b'D', &cells(&["8"]))].concat(), &made_ids);

    assert_eq!(conversation.take_learned_ids(), ["gr-000001", "gr-000002"].map(LearnedIds::unseen));
}
