"""gregor and confluent-kafka-python's serializers read each other's records. docs/schemas.md describes it."""

import base64
import http.server
import json
import ssl
import subprocess
import threading
from urllib.request import Request, urlopen

import confluent_kafka as kafka
import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory
from playwright.sync_api import expect

from processes import run
from test_console import HOSTILE, produce, request, start, visit  # noqa: F401

pytestmark = pytest.mark.schema_records
#: The topic of each format, and its name in the console.
FORMATS = {"avro": "Avro", "protobuf": "Protobuf", "json": "JSON Schema"}
MESSAGE = {"avro": "", "protobuf": "#Order", "json": ""}


def order(cents):
    return {"item": "lamp", "price": {"cents": cents}}


def referring(registry, kind, name, price, schema):
    """Returns a schema that refers to another one."""
    registry.register_schema(name, Schema(json.dumps(price), kind))
    return Schema(json.dumps(schema), kind, [SchemaReference(name, name, 1)])


def avro(registry):
    record = lambda name, **fields: {
        "type": "record",
        "name": name,
        "fields": [{"name": field, "type": kind} for field, kind in fields.items()],
    }
    schemas = record("Price", cents="int"), record("Order", item=["null", "string"], price="Price")
    return AvroSerializer(registry, referring(registry, "AVRO", "Price", *schemas)), AvroDeserializer(registry)


def json_schema(registry):
    record = lambda title, **fields: {"title": title, "type": "object", "properties": fields}
    price = record("Price", cents={"type": "integer"})
    whole = record("Order", item={"type": "string"}, price={"$ref": "price.json"})
    schema = referring(registry, "JSON", "price.json", price, whole)
    return JSONSerializer(schema, registry), JSONDeserializer(schema, schema_registry_client=registry)


def protobuf(registry):
    """The message is the second of its file, which imports another."""
    file = lambda name, **rest: descriptor_pb2.FileDescriptorProto(name=name, syntax="proto3", package="shop", **rest)
    field = lambda name, number, kind: {"name": name, "number": number, "type": kind, "label": "LABEL_OPTIONAL"}
    fields = [field("item", 1, "TYPE_STRING"), field("price", 2, "TYPE_MESSAGE") | {"type_name": ".shop.Price"}]
    messages = [{"name": "Other"}, {"name": "Order", "field": fields}]
    files = [
        file("price.proto", message_type=[{"name": "Price", "field": [field("cents", 1, "TYPE_INT32")]}]),
        file("order.proto", dependency=["price.proto"], message_type=messages),
    ]
    message = message_factory.GetMessages(files)["shop.Order"]
    write, read = ProtobufSerializer(message, registry), ProtobufDeserializer(message)
    return (
        lambda value, context: write(message(**value), context),
        lambda data, context: json_format.MessageToDict(read(data, context)),
    )


class Shop:
    """A cluster with a topic for each format, to which Python has written three orders."""

    def __init__(self, local):
        self.local = local
        self.url = local.registry
        self.registry = SchemaRegistryClient({"url": self.url})
        self.codecs = dict(zip(FORMATS, (avro(self.registry), protobuf(self.registry), json_schema(self.registry))))
        for topic, (write, _) in self.codecs.items():
            local("topic", "create", topic, "-p", 1)
            part = lambda name, cents: {name: write(order(cents), SerializationContext(topic, name))}
            produce(local.bootstrap, topic, [part("key", n) | part("value", 1040 + n) for n in (1, 2, 3)])

    def gregor(self, *arguments, input="", code=0):
        done = subprocess.run([self.local.gregor, *arguments], input=input, capture_output=True, errors="replace")
        assert done.returncode == code, done.stderr
        return done

    def consume(self, topic, *options, code=0):
        return self.gregor("consume", topic, "--from-beginning", "--exit", *options, code=code)

    def read(self, topic, offset):
        """Returns a key and a value as Python's deserializer reads them."""
        consumer = kafka.Consumer({"bootstrap.servers": self.local.bootstrap, "group.id": "reader"})
        consumer.assign([kafka.TopicPartition(topic, 0, offset)])
        record, read = consumer.poll(60), self.codecs[topic][1]
        consumer.close()
        return [read(getattr(record, part)(), SerializationContext(topic, part)) for part in ("key", "value")]


@pytest.fixture
def shop(start):
    return Shop(start("-n", 1))


def test_commands_and_python_read_each_others_records(shop):
    for topic in FORMATS:
        found = json.loads(shop.consume(topic, "--grep", '"cents":1042', "-o", "json").stdout)
        assert (found["key"], found["value"]) == (order(2), order(1042))
        for search in ["--grep", '"cents": 1042'], ["--filter", ".key.price.cents > 1 and .value.price.cents < 1043"]:
            assert json.loads(shop.consume(topic, *search).stdout) == order(1042)
        assert shop.consume(topic, "--raw").stdout.startswith("\0")

        key, value = f"{found['key_schema_id']}{MESSAGE[topic]}", f"{topic}-value{MESSAGE[topic]}"
        lines = "".join(f"{json.dumps(order(4))}|{json.dumps(order(cents))}\n" for cents in (1044, "many"))
        done = shop.gregor("produce", topic, "-K|", "--key-schema", key, "--value-schema", value, input=lines, code=1)
        assert "line 2: the value does not match its schema" in done.stderr
        assert shop.read(topic, 3) == [order(4), order(1044)]


def test_produce_registers_file_unless_it_is_incompatible(shop, work):
    files = {
        "a.avsc": '{"type": "record", "name": "A", "fields": [{"name": "n", "type": "int"}]}',
        "a.proto": 'syntax = "proto3"; message A { int32 n = 1; }',
        "a.json": '{"type": "object"}',
    }
    for name, text in files.items():
        (work / name).write_text(text)
        shop.local("topic", "create", name, "-p", 1)
        shop.gregor("produce", name, "--value-schema", name, input='{"n": 7}')
        assert shop.consume(name).stdout == '{"n":7}\n'
    assert "refuses the schema" in shop.gregor("produce", "avro", "--value-schema", "a.avsc", code=1).stderr
    assert "has no subject 'b'" in shop.gregor("produce", "avro", "--value-schema", "b", code=1).stderr


def test_produce_counts_nested_messages_in_the_text_that_the_registry_has_stored(shop, work):
    (work / "events.proto").write_text("""
        syntax = "proto3";
        message Events {
          repeated LabelsEntry labels = 1;
          message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }
          message Payment { int32 paid = 1; }
          message Refund { int32 refunded = 1; }
        }
    """)
    headers = {"Content-Type": "application/json"}
    urlopen(Request(f"{shop.url}/config/normalized-value", b'{"normalize": true}', headers, method="PUT")).close()
    for topic in "plain", "normalized":
        shop.local("topic", "create", topic, "-p", 1)
        shop.gregor("produce", topic, "--value-schema", "events.proto#Events.Payment", input='{"paid": 7}')
        assert shop.consume(topic).stdout == '{"paid":7}\n'


def test_search_is_incomplete_until_it_trusts_registry_and_logs_in(shop, work):
    class Gateway(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if self.headers["Authorization"] != "Basic " + base64.b64encode(b"ann:secret").decode():
                return self.send_error(401)
            response = request(shop.url, "GET", self.path.removeprefix("/api"))
            body = response.read()
            self.send_response(response.status)
            self.send_header("Content-Length", len(body))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(body)

    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run(*f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=a {extensions} -keyout key.pem -out ca.pem".split())
    context, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), http.server.HTTPServer(("127.0.0.1", 0), Gateway)
    context.load_cert_chain("ca.pem", "key.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    text = f"schema.registry.url=http://127.0.0.1:1,https://127.0.0.1:{server.server_port}/api\n"
    search = "avro", "--grep", "1042", "--command-config", "client.properties"
    cures = {"certificate": "schema.registry.ssl.truststore.location=ca.pem", "login": "basic.auth.user.info=ann:secret"}
    for problem, cure in cures.items():
        (work / "client.properties").write_text(text)
        error = shop.consume(*search, code=1).stderr
        assert "the search is incomplete: 3 records" in error and problem in error
        text += cure + "\n"
    (work / "client.properties").write_text(text)
    done = shop.consume(*search)
    assert (json.loads(done.stdout), done.stderr) == (order(1042), "")
    server.shutdown()


def test_console_shows_finds_and_produces_each_format(shop, visit):
    console = visit(shop.local.url)
    for topic, name in FORMATS.items():
        console.section("Messages")
        console.search(topic=topic, filter=".value.price.cents > 1041", columns=".value.item, .key.price.cents")
        expect(console.records.locator(".cells > *")).to_have_text(["lamp", "3", "lamp", "2"])
        console.search(filter="", columns="", text='"price": { "cents": 1042')
        expect(console.records).to_have_count(1)
        console.records.locator("summary").click()
        expect(console.records.locator("[data-pane=JSON]").last).to_have_text(json.dumps(order(1042), indent=2))
        if topic == "avro":
            console.audit("schema-record")
        console.main.get_by_role("link", name=f"{name}, id").last.click()
        console.link(f"{topic}-value")
        expect(console.main).to_contain_text("compatibility BACKWARD")
        if topic == "protobuf":
            console.audit("schema")

        console.button("Produce")
        if message := MESSAGE[topic]:
            console.fill(key_schema=f"{topic}-key{message}", value_schema=f"{topic}-value{message}")
        console.fill(key=json.dumps(order(4)), value=json.dumps(order("many")))
        expect(console.dialog).to_contain_text("The value does not match its schema")
        console.fill(value=json.dumps(order(1044)))
        expect(console.dialog).to_contain_text(f"({name})")
        if topic == "avro":
            console.audit("schema-produce")
        console.confirm(f"--value-schema={topic}-value", "at offset 3")
        assert shop.read(topic, 3) == [order(4), order(1044)]

    shop.registry.register_schema(HOSTILE, Schema(json.dumps({"title": HOSTILE}), "JSON"))
    console.section("Schemas")
    expect(console.row("protobuf-value")).to_contain_text("Protobuf")
    console.audit("schemas")
    console.link(HOSTILE)
    expect(console.main.locator("pre").first).to_contain_text("onerror")

    produce(shop.local.bootstrap, "avro", [{"value": b"\0\0\0\1\0" + text} for text in (b"1042", b"other")])
    console.section("Messages")
    console.search(topic="avro", text="1042")
    expect(console.main).to_contain_text("The search is incomplete: 1 record could not be decoded")
    console.records.filter(has_text="Not decoded").locator("summary").click()
    expect(console.records.first).to_contain_text("has no schema with id 256")
    console.audit("schema-undecoded")
    console.search(raw=True)
    expect(console.records).to_have_count(1)
    expect(console.main).not_to_contain_text("incomplete")


def test_consume_finds_schema_by_guid_in_header(shop):
    write = AvroSerializer(shop.registry, '"long"', conf={"schema.id.serializer": header_schema_id_serializer})
    context = SerializationContext("counts", "value", [])
    value = write(1042, context)
    shop.local("topic", "create", "counts", "-p", 1)
    produce(shop.local.bootstrap, "counts", [{"value": value, "headers": context.headers}])

    found = json.loads(shop.consume("counts", "-o", "json").stdout)
    assert found["value"] == 1042
    assert found["value_schema_guid"] == shop.registry.get_latest_version("counts-value").guid


def test_console_registers_compares_and_deletes_schemas(start, visit):
    def event(*more_fields):
        at = {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}
        return json.dumps({"type": "record", "name": "Event", "fields": [at, *more_fields]})

    local = start("-n", 1)
    local("topic", "create", "events", "-p", 1)
    console = visit(local.url)
    console.section("Schemas")
    console.button("Register a schema")
    console.fill(subject="events-value", schema=event())
    console.confirm("gregor schema register events-value", "Registered version 1")

    console.button("New version")
    console.fill(schema=event({"name": "note", "type": "string"}))
    expect(console.dialog).to_contain_text("is incompatible")
    console.audit("schema-register")
    console.fill(schema=event({"name": "note", "type": "string", "default": ""}))
    console.confirm("gregor schema register events-value", "Registered version 2")
    console.link("version 1")
    expect(console.main.locator(".code-added", has_text="note")).to_be_visible()
    console.audit("schema-diff")

    # The dialog opens with a valid example.
    console.button("Produce")
    console.confirm("--value-schema=events-value", "at offset 0")
    console.button("Delete subject")
    console.audit("schema-delete")
    console.confirm("gregor schema delete events-value", "Deleted subject")

    console.section("Messages")
    console.search(topic="events")
    expect(console.records).to_contain_text("1970-01-01 00:00:00.001")
    console.search(text='"at": "1970-01-01 00:00:00.001"')
    expect(console.records.locator("mark")).to_have_text('"at":"1970-01-01 00:00:00.001"')
    console.records.locator("summary").click()
    expect(console.records.locator("pre:visible")).to_contain_text("1970-01-01 00:00:00.001")
    console.audit("schema-times")
    assert console.copy("Copy the value") == local("consume", "events", "--from-beginning", "--exit").strip()


def test_console_registers_schema_with_imported_file(start, visit, work):
    (work / "price.proto").write_text('syntax = "proto3"; message Price { int32 cents = 1; }')
    text = 'syntax = "proto3"; import "shop/price.proto"; message Order { Price price = 1; }'
    console = visit(start("-n", 1).url)
    console.section("Schemas")
    console.button("Register a schema")
    console.fill(subject="orders-value", format="PROTOBUF", schema=text)
    expect(console.dialog).to_contain_text("found no file for shop/price.proto")

    console.dialog.locator("[type=file]").set_input_files(work / "price.proto")
    expect(console.dialog).to_contain_text("would be the first of shop/price.proto")
    console.audit("schema-imports")
    console.confirm("--import-path=DIR", "Registered version 1 of orders-value, with id 2")
    expect(console.row("shop/price.proto")).to_be_visible()
