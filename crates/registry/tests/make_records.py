"""Writes records.json: records from Confluent's serializers, and the registry's responses for their schemas.

Needs `pip install 'confluent-kafka[avro,protobuf,json]' grpcio-tools`.
The expected JSON is written here, not decoded.
"""

import base64
import importlib
import json
import subprocess
import sys
import sysconfig
import tempfile
import uuid
from decimal import Decimal
from pathlib import Path
from urllib.parse import quote

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

ADDRESS = '{"type": "record", "name": "shop.Address", "fields": [{"name": "city", "type": "string"}]}'
ORDER = """{"type": "record", "name": "Order", "namespace": "shop", "fields": [
  {"name": "id", "type": "long"}, {"name": "to", "type": ["null", "Address"]},
  {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 18}},
  {"name": "count",
   "type": ["null", {"type": "fixed", "name": "N", "size": 4, "logicalType": "decimal", "precision": 5}]},
  {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
  {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
  {"name": "weights", "type": {"type": "map", "values": {"type": "array", "items": "float"}}},
  {"name": "blob", "type": "bytes"}]}"""
PROTOS = {
    "shop/address.proto": 'syntax = "proto3"; package shop; message Address { string city = 1; }',
    "shop/order.proto": """syntax = "proto3"; package shop;
import "shop/address.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto";
import "google/type/date.proto";
message Order { int64 order_id = 1; Address to = 2; google.protobuf.Timestamp at = 3; bool paid = 4;
  google.type.Date due = 5; google.protobuf.Any extra = 6; optional string note = 7; }
message Cart { map<string, int32> counts = 1; message Line { string sku = 1; } }""",
}
RESPONSES, RECORDS = {}, {}


def register(url, body, **_):
    """Stands in for POST /subjects/SUBJECT[/versions]."""
    number = 1 + sum(path.startswith("/schemas/ids/") for path in RESPONSES)
    subject, guid = url.split("/")[1].split("?")[0], str(uuid.UUID(int=number))
    document = {name: value for name, value in body.items() if value and value != "AVRO"}
    # A registry returns Protobuf as text. One schema stays in Base64, as it was registered.
    if document.get("schemaType") == "PROTOBUF" and "base64" not in subject:
        names = {quote(name, safe=""): text for name, text in PROTOS.items()}
        document["schema"] = names.get(subject, PROTOS["shop/order.proto"])
    RESPONSES[f"/schemas/ids/{number}"] = document
    if "header" in subject:
        RESPONSES[f"/schemas/guids/{guid}"] = document
    if not subject.endswith("-value"):
        RESPONSES[f"/subjects/{subject}/versions/1?deleted=true"] = document
    return {**body, "id": number, "guid": guid, "subject": subject, "version": 1}


def add(name, serializer, value, expected):
    context = SerializationContext(name, MessageField.VALUE, {})
    parts = {"value": serializer(value, context), "header": context.headers.get("__value_schema_id")}
    RECORDS[name] = {key: base64.b64encode(part).decode() for key, part in parts.items() if part}
    RECORDS[name]["json"] = json.dumps(expected, ensure_ascii=False, separators=(",", ":"))


client = SchemaRegistryClient({"url": "http://registry.invalid"})
client._rest_client.post = register
client._rest_client.get = lambda *_: {"schema": ADDRESS, "id": 1, "subject": "address", "version": 1}
PLAIN = {"subject.name.strategy": lambda context, _: f"{context.topic}-value"}
HEADER = {**PLAIN, "schema.id.serializer": header_schema_id_serializer}

client.register_schema("address", Schema(ADDRESS, "AVRO"))
total = "-12345678901234567890.123456789012345678"
shown = {
    "id": 2**63 - 1,
    "to": {"city": "Zürich"},
    "total": total,
    "count": "256",
    "at": 1769860800000,
    "state": "PAID",
}
shown |= {"weights": {"a": [0.1, "NaN"], "b": []}, "blob": "/wA="}
order = shown | {"total": Decimal(total), "count": Decimal(256), "blob": b"\xff\0"}
order["weights"] = {"a": [0.1, float("nan")], "b": []}
schema = Schema(ORDER, "AVRO", [SchemaReference("shop.Address", "address", 1)])
add("avro", AvroSerializer(client, schema, conf=PLAIN), order, shown)
add("avro-string", AvroSerializer(client, '"string"', conf=PLAIN), "customer-7", "customer-7")
add("avro-bytes", AvroSerializer(client, '"bytes"', conf=PLAIN), b"abc", "YWJj")
add("avro-header", AvroSerializer(client, ADDRESS, conf=HEADER), {"city": "Bern"}, {"city": "Bern"})
add(
    "json",
    JSONSerializer('{"type": "object", "title": "A"}', client, conf=PLAIN),
    {"city": "Basel"},
    {"city": "Basel"},
)

with tempfile.TemporaryDirectory() as directory:
    Path(directory, "shop").mkdir()
    for file, source in PROTOS.items():
        Path(directory, file).write_text(source)
    protoc = [
        sys.executable,
        "-m",
        "grpc_tools.protoc",
        "-I.",
        f"-I{sysconfig.get_path('purelib')}",
        "--python_out=.",
    ]
    subprocess.run([*protoc, *PROTOS], cwd=directory, check=True)
    sys.path.append(directory)
    shop = importlib.import_module("shop.order_pb2")
due = {"year": 2026, "month": 2, "day": 1}
order = shop.Order(
    order_id=7, to={"city": "Zürich"}, at={"seconds": 60}, due=due, extra={"type_url": "a/b.C"}
)
shown = {"order_id": "7", "to": {"city": "Zürich"}, "at": "1970-01-01T00:01:00Z", "paid": False, "due": due}
shown["extra"] = {"type_url": "a/b.C", "value": ""}
for name, conf, message, expected in [
    ("protobuf", PLAIN, order, shown),
    ("protobuf-base64", PLAIN, order, shown),
    ("protobuf-nested", PLAIN, shop.Cart.Line(sku="bolt"), {"sku": "bolt"}),
    ("protobuf-header", HEADER, shop.Cart(counts={"bolt": 2}), {"counts": {"bolt": 2}}),
]:
    add(name, ProtobufSerializer(type(message), client, conf), message, expected)

output = json.dumps({"records": RECORDS, "responses": RESPONSES}, ensure_ascii=False, indent=1)
Path(__file__).with_name("records.json").write_text(output + "\n")
