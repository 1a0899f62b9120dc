"""Procedures from public runbooks, carried out on gregor or on Apache Kafka. README.md has the results."""
