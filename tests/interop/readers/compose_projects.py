"""Generates a Compose project with Kafka nodes. Most values occur once, so each shows which file has won."""

import itertools
import random
from pathlib import Path

KEYS = ["num.partitions", "log.retention.hours", "num.io.threads", "log.cleaner.threads"]
VARIABLES = ["KAFKA_" + key.upper().replace(".", "_") for key in KEYS]
NODE = """    image: apache/kafka:4.1.0
    env_file: [{folder}node.env, {folder}node-{id}.env{more}]
"""
SHARED = """KAFKA_PROCESS_ROLES=broker,controller
KAFKA_CONTROLLER_QUORUM_VOTERS=1@k1:9093
KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
"""


class ComposeProject:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.numbers = itertools.count(100)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def write(self, root: Path) -> None:
        files = {"node.env": SHARED, "node-1.env": "KAFKA_NODE_ID=1\n"}
        files |= {f"node-{id}.env": f"KAFKA_NODE_ID={id}\nKAFKA_PROCESS_ROLES=broker\n" for id in [2, 3]}
        for folder in ["", "parts/"]:
            files |= {f"{folder}{name}.env": self.env_file(VARIABLES + ["A"]) for name in "ab"}
            files[f"{folder}.env"] = self.env_file(["A", "B", "EMPTY", *VARIABLES[:2]])
        if self.chance(0.4):
            files[".env"] += f"COMPOSE_PROFILES={self.random.choice(['large', 'small,large', '*', 'other'])}\n"

        files["parts/base.txt"] = self.document({"root": self.settings(), "base": "    extends: root\n" + self.settings()})
        services = {"k1": self.node(1), "k2": self.node(2)}
        if self.chance(0.4):
            services["k2"] += f"    profiles: [{self.random.choice(['large', 'small'])}]\n"
        files["compose.yaml"] = self.document(services)
        if self.chance(0.4):
            files["parts/third.yaml"] = self.document({"k3": self.node(3, "../")})
            entry = self.random.choice(["parts/third.yaml", "{ path: parts/third.yaml, env_file: b.env }"])
            files["compose.yaml"] += f"include:\n  - {entry}\n"

        if self.chance(0.5):
            files[self.random.choice(["compose.override.yaml", "compose.override.yml"])] = self.override()
        if self.chance(0.3):
            later = self.random.choice(["prod.yaml", "parts/prod.yaml"])
            files[later] = self.override()
            files[".env"] += f"COMPOSE_FILE=compose.yaml:{later}\n"

        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            mark = "\ufeff" if self.chance(0.05) else ""
            (root / name).write_text(mark + text, encoding="utf-8", newline=self.random.choice(["\n", "\n", "\r\n"]))

    def value(self) -> str:
        number = next(self.numbers)
        forms = ["${A:-%d}", "${B-%d}", "${UNSET:-${A:-%d}}", "${EMPTY:-%d}", "1${A:+%d}", f"${{{VARIABLES[0]}:-%d}}"]
        return self.random.choice(["%d"] * 6 + forms) % number

    def env_file(self, names: list[str]) -> str:
        lines = []
        for name in self.random.choices(names, k=self.random.randrange(5)):
            forms = ["{}={}"] * 4 + ["export {}={}", '{}="{}"', "{} = {}", "{}: {}", "{}={} # note", '{}="{}" # "note"']
            if name == "EMPTY":
                lines.append("EMPTY=")
            elif self.chance(0.05):
                lines.append(name)
            elif self.chance(0.1):
                quote = self.random.choice("'\"")
                lines.append(f"NOTE={quote}an \\{quote} in\n{name}={next(self.numbers)}\nthree lines{quote}")
            else:
                lines.append(self.random.choice(forms).format(name, self.value()))
        return "".join(f"{line}\n" for line in lines)

    def document(self, services: dict[str, str]) -> str:
        anchors = "".join(f"x-{name}: &{name}\n  {self.random.choice(VARIABLES)}: {self.value()}\n" for name in ["one", "two"])
        return anchors + "services:\n" + "".join(f"  {name}:\n{text}" for name, text in services.items())

    def node(self, id: int, folder: str = "") -> str:
        more = self.random.choice(["", ", a.env", ", a.env, b.env", ", { path: absent.env, required: false }"])
        text = NODE.format(folder=folder, id=id, more=more) + self.environment()
        if self.chance(0.3):
            text += f"    extends: {{ file: {folder}parts/base.txt, service: base }}\n"
        return text

    def settings(self) -> str:
        return self.random.choice(["", "", "    env_file: a.env\n", "    env_file: [b.env, a.env]\n"]) + self.environment()

    def override(self) -> str:
        services = {"k1": self.settings(), "k2": self.settings()}
        change = self.random.randrange(12)
        if change == 0:
            services["k2"] = "    !reset null\n"
        elif change == 1:
            services["k2"] += "    deploy: { replicas: 0 }\n"
        elif change in [2, 3]:
            services["k2"] += f"    profiles: {self.random.choice(['[large]', '!reset []', '!override [small]'])}\n"
        elif change == 4:
            services["k1"] = "    env_file: !override [node.env, node-1.env]\n"
        elif change == 5:
            services["k1"] = "    !override\n" + NODE.format(folder="", id=1, more="")
        elif change == 6:
            services["k1"] += "    extends: { file: parts/base.txt, service: base }\n"
        return self.document(services)

    def environment(self) -> str:
        names = self.random.sample(VARIABLES, self.random.choice([1, 1, 2]))
        tag = self.random.choice([""] * 8 + [" !override", " !reset"])
        if self.chance(0.4):
            lines = [f"- {name}" if self.chance(0.05) else f"- {name}={self.value()}" for name in names]
        else:
            number = next(self.numbers)
            forms = [f"0{number:o}", hex(number), f"1_{number}", f'"{number}"', '""', *([] if tag else ["!reset null"])]
            lines = [f"{name}: {self.random.choice(forms) if self.chance(0.3) else self.value()}" for name in names]
            lines += self.random.choice([[], [], ["<<: *one"], ["<<: [*one, *two]"]])
        return f"    environment:{tag}\n" + "".join(f"      {line}\n" for line in lines)
