"""Generates the resources of a Spring Boot application. Most values occur once, so each shows which document has won."""

import itertools
import random
from pathlib import Path

PROFILES = ["prod", "eu", "dev"]
CONDITIONS = [*PROFILES, "!prod", "prod & eu", "prod | dev", "dev,eu", "!(dev | eu)", "default"]
IMPORTED = ["kafka.yml", "extra.properties", "shared/more.yml"]
NUMBERS = [
    "producer.retries",
    "producer.properties.retries",
    "producer.properties[linger.ms]",
    "properties.linger.ms",
    "consumer.max-poll-records",
    "consumer.maxPollRecords",
    "consumer.properties.max.poll.records",
    "properties.max.poll.records",
]
CHOICES = {
    "producer.acks": ["all", "1", "0", "-1"],
    "properties.acks": ["all", "1"],
    "producer.batch-size": ["32KB", "1MB", "4096"],
    "producer.properties.enable.idempotence": ["true", "false", "no", "on"],
    "consumer.enable-auto-commit": ["true", "false", "no", "off", "yes", "FALSE", ""],
    "properties.enable.auto.commit": ["true", "false"],
    "consumer.isolation-level": ["read_committed", "READ-COMMITTED", "readCommitted", "read_uncommitted"],
    "properties.isolation.level": ["read_committed"],
    "consumer.properties.isolation.level": ["read_committed", "read_uncommitted"],
    "consumer.fetch-max-wait": ["250ms", "2s", "PT3S", "700", ""],
}
KEYS = {
    "producer": ["acks", "batch.size", "enable.idempotence", "linger.ms", "retries"],
    "consumer": ["enable.auto.commit", "fetch.max.wait.ms", "isolation.level", "max.poll.records"],
}


class SpringProject:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.numbers = itertools.count(100)
        self.profiles = self.random.sample(PROFILES, self.random.randrange(3))

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def write(self, root: Path) -> None:
        extensions = ["yml", "yaml", "properties"]
        main = f"application.{self.random.choice(extensions)}"
        suffixes = ["", *(f"-{profile}" for profile in [*PROFILES, "default"])]
        standard = [f"application{suffix}.{extension}" for suffix in suffixes for extension in extensions]
        names = [name for name in standard if name == main or self.chance(0.2)]
        names += [f"config/{name}" for name in standard if self.chance(0.04)]
        variants = [name.replace(".", f"-{profile}.") for name in IMPORTED for profile in PROFILES]
        names += IMPORTED + [name for name in variants if self.chance(0.2)]

        for name in names:
            documents = [self.document(name, index) for index in range(self.random.choice([1, 1, 2, 3]))]
            if name == main:
                documents[0] |= {"spring.kafka.producer.client-id": "a", "spring.kafka.consumer.group-id": "g"}
                # gregor refuses a profile that no file mentions.
                documents.append({"spring.config.activate.on-profile": " | ".join(PROFILES)})
            text = self.properties(documents) if name.endswith(".properties") else self.yaml(documents)
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            mark = "\ufeff" if self.chance(0.05) else ""
            (root / name).write_text(mark + text, encoding="utf-8", newline=self.random.choice(["\n", "\n", "\r\n"]))

    def document(self, name: str, index: int) -> dict[str, str]:
        pick = self.random.choice
        document = {}
        if index > 0 and self.chance(0.8):
            document["spring.config.activate.on-profile"] = pick(CONDITIONS)
        elif Path(name).stem == "application":
            for key in ["active", "include", "default", "group.prod", "group.dev"]:
                if self.chance(0.15):
                    document[f"spring.profiles.{key}"] = ",".join(self.random.sample(PROFILES, pick([1, 1, 2])))
        if self.chance(0.3):
            locations = [f"classpath:{path}" for path in IMPORTED] + ["optional:more.yml", "optional:kafka.yml"]
            document["spring.config.import"] = ",".join(self.random.sample(locations, pick([1, 1, 2])))
        if self.chance(0.3):
            document["app.amount"] = str(next(self.numbers))

        for key in self.random.sample(NUMBERS, 3):
            number = next(self.numbers)
            forms = [str(number)] * 4 + [f"${{app.amount:{number}}}", f"${{UNSET:${{app.amount:{number}}}}}"]
            forms += [] if name.endswith(".properties") else [f"0{number:o}", hex(number), f"1_{number}"]
            document[f"spring.kafka.{key}"] = pick(forms)
        for key in self.random.sample(sorted(CHOICES), 2):
            values = CHOICES[key]
            # Only YAML turns these words into the booleans that Kafka accepts.
            is_text = name.endswith(".properties") and "properties" in key
            document[f"spring.kafka.{key}"] = pick([it for it in values if not is_text or it not in ["no", "on"]])
        return document

    def properties(self, documents: list[dict[str, str]]) -> str:
        separators = ["#---\n"] * 6 + ["!---\n", "\n#---\n\n", "# Next\n#---\n", "#---\n# Next\n", "#---\n\n# Next\n", " #---\n"]
        sign = self.random.choice(["=", " = ", ": "])
        texts = ["".join(f"{key}{sign}{value}\n" for key, value in document.items()) for document in documents]
        return texts[0] + "".join(self.random.choice(separators) + text for text in texts[1:])

    def yaml(self, documents: list[dict[str, str]]) -> str:
        return "---\n".join(self.yaml_document(document) for document in documents)

    def yaml_document(self, document: dict[str, str]) -> str:
        lines, nested = [], []
        for key, value in document.items():
            if "," in value and self.chance(0.5):
                value = f"[{', '.join(repr(item) for item in value.split(','))}]"
            elif value.startswith("!"):
                value = repr(value)
            if key.startswith("spring.kafka.") and self.chance(0.6):
                nested.append(f"{key.removeprefix('spring.kafka.')}: {value}\n")
            else:
                lines.append(f"{key}: {value}\n")
        if len(nested) > 1 and self.chance(0.3):
            lines.append(f"template: &template\n  {nested.pop()}")
            nested.append("<<: *template\n")
        if nested:
            lines.append("spring:\n  kafka:\n" + "".join(f"    {line}" for line in nested))
        return "".join(lines)
