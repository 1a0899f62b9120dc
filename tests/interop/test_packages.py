"""The files of a release install and work. They are those in $GREGOR_DIST, or are built from the binary under test."""

import functools
import hashlib
import http.server
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
from pathlib import Path

import pytest
import yaml

from processes import run
from test_testkit import ROOT, JavaExample, NodeExample, PythonExample

pytestmark = pytest.mark.packages
VERSION = run(ROOT / "packaging/version").strip()
NAME = f"gregor-{VERSION}-{platform.machine()}-linux"
ACTION = yaml.safe_load((ROOT / "action.yml").read_text())


@pytest.fixture(scope="session")
def release(request, tmp_path_factory):
    """The directory with the files."""
    if given := os.environ.get("GREGOR_DIST"):
        return Path(given).resolve()
    gregor, programs = request.getfixturevalue("gregor"), tmp_path_factory.mktemp("programs")
    if not gregor.with_name("gregor-sim").exists():
        pytest.fail(f"gregor-sim is not beside {gregor}: use the development build, or set GREGOR_DIST", pytrace=False)
    for name in "gregor", "gregor-sim":
        run("strip", "-o", programs / name, gregor.with_name(name))
    run(ROOT / "packaging/archive", programs, programs / "dist", timeout=1800)
    run(ROOT / "packaging/packages", programs / "dist", timeout=1800)
    return programs / "dist"


@pytest.fixture
def install(release, work, monkeypatch):
    """`install(kind)` returns an example with the package of the release, for which no other gregor can stand in."""
    (work / "hiding").mkdir()
    for name in "gregor", "gregor-sim", "cargo", "rustc":
        (work / "hiding" / name).symlink_to(shutil.which("false"))
    monkeypatch.setenv("PATH", str(work / "hiding"), prepend=os.pathsep)
    return lambda kind: kind(None, work, release)


def test_checksums_cover_every_file(release):
    checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=release, env=os.environ | {"LC_ALL": "C"})
    assert set(checked.splitlines()) == {f"{file.name}: OK" for file in release.iterdir() if file.name != "SHA256SUMS"}


def test_wheel_has_tag_that_auditwheel_finds(release):
    [wheel] = release.glob(f"*_{platform.machine()}.whl")
    report = " ".join(run(sys.executable, "-m", "auditwheel", "show", wheel, timeout=600).split())
    found = re.search(r'is consistent with the following platform tag: "(manylinux\w+)"', report)
    assert found and wheel.stem.endswith(found[1]), report


def test_wheel_works_without_rust_on_path(install, work, check):
    example = install(PythonExample)
    example.environment["PATH"] = str(work / "venv/bin")
    with check("gregor cluster start"):
        started = json.loads(example.run("gregor", "cluster", "start", "--free-ports", "-o", "json"))
        assert [node["state"] for node in started["nodes"]] == ["running"] * 3
        example.run("gregor", "topic", "create", "orders", "-r", 3)
        example.run("gregor", "cluster", "stop")
    with check("gregor sim check"):
        config = ROOT / "examples/ci/server.properties"
        assert "broker-crash" in example.run("gregor", "sim", "check", "--config", config, "--no-advice")
    with check("a test with a fault passes"):
        assert "1 passed" in example.run(*example.command("response_is_lost"))
    with check("gregor sim init gives the action only inputs that it has"):
        example.run("gregor", "sim", "init")
        workflow = yaml.safe_load((example.directory / ".github/workflows/gregor.yml").read_text())
        steps = workflow["jobs"]["scenarios"]["steps"]
        inputs = {name for step in steps if step.get("uses") == "./.gregor" for name in step.get("with", {})}
        assert re.fullmatch("([0-9a-f]{40})?", workflow["env"]["SOURCE_COMMIT"])
        assert inputs and inputs <= ACTION["inputs"].keys()


def test_jar_passes_test_with_fault(install, exclusive):
    exclusive("java")
    example = install(JavaExample)
    example.run(*example.command("orderIsStoredOnceWhenResponseIsLost"))


def test_npm_package_passes_test_with_fault_and_has_simulator(install):
    example = install(NodeExample)
    example.run(*example.command())
    example.run("npx", "--no", "--", "gregor", "sim", "run", "leader-power-loss", "--seeds", 1)


def run_action(runner, variables=(), action=ROOT, ref="", **inputs):
    """Runs the steps that install gregor as a new runner does, with its cache in runner/cache.

    Returns the directory that they add to the PATH, and their errors.
    """
    assert inputs.keys() <= ACTION["inputs"].keys()
    job = Path(tempfile.mkdtemp(dir=runner))
    paths = {"RUNNER_TEMP": job / "a b", "GITHUB_PATH": job / "path", "GITHUB_OUTPUT": job / "output"}
    paths["GITHUB_OUTPUT"].touch()
    context = {f"inputs.{name}": str(inputs.get(name, "")) for name in ACTION["inputs"]}
    context |= {"github.action_ref": ref, "github.action_repository": "team/gregor" if ref else ""}
    context |= {"runner.temp": str(paths["RUNNER_TEMP"]), "steps.cache.outputs.cache-hit": ""}

    def expand(values):
        return {name: re.sub(r"\$\{\{ (\S+) }}", lambda found: context[found[1]], text) for name, text in values.items()}

    for step in ACTION["runs"]["steps"][:-1]:
        conditions = [text.split(" != ") for text in step["if"].split(" && ")] if "if" in step else []
        if any(context[name] == value.strip("'") for name, value in conditions):
            continue
        given = expand(step.get("with", {}))
        if step.get("uses") == "actions/cache/save@v6":
            shutil.copytree(given["path"], runner / "cache" / given["key"])
        elif step.get("uses") == "actions/cache/restore@v6":
            if (runner / "cache" / given["key"]).exists():
                shutil.copytree(runner / "cache" / given["key"], given["path"])
                context["steps.cache.outputs.cache-hit"] = "true"
        else:
            environment = os.environ | paths | {"GITHUB_ACTION_PATH": action, "no_proxy": "*"} | dict(variables)
            environment |= expand(step.get("env", {}))
            result = subprocess.run([step["shell"], "-ec", step["run"]], env=environment, capture_output=True, text=True)
            if result.returncode != 0:
                assert not paths["RUNNER_TEMP"].exists(), result.stderr
                return None, result.stderr
            context["steps.choice.outputs.key"] = paths["GITHUB_OUTPUT"].read_text().strip().removeprefix("key=")
    return Path(paths["GITHUB_PATH"].read_text().strip()), ""


def write_scripts(directory, scripts):
    """Writes programs, and returns a PATH on which they come first."""
    directory.mkdir(exist_ok=True)
    for name, script in scripts.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    return f"{directory}{os.pathsep}{os.environ['PATH']}"


@pytest.fixture
def action_source(tmp_path):
    """A source whose programs print the file `code`, and the variables of a job in which it builds."""
    source = tmp_path / "source"
    shutil.copytree(ROOT / "packaging", source / "packaging")
    shutil.copy(ROOT / "Cargo.toml", source)
    (source / "code").write_text("echo first")
    make = f'''echo "$2" >>"{tmp_path}/builds"
        [ "$1 $3" = "-C install" ] && [ -z "$RUSTFLAGS" ] && sh "$2/code" && mkdir "${{4#PREFIX=}}/bin" || exit 2
        for name in gregor gregor-sim; do (echo '#!/bin/sh'; cat "$2/code") >"${{4#PREFIX=}}/bin/$name"; done'''
    return source, {"PATH": write_scripts(tmp_path / "tools", {"make": make, "cargo": "", "cc": ""}), "RUSTFLAGS": "-Dwarnings"}


def test_action_builds_each_source_once(action_source, tmp_path):
    source, variables = action_source
    for code, builds in ("first", 1), ("first", 1), ("second", 2), ("first", 2):
        (source / "code").write_text(f"echo {code}")
        directory, errors = run_action(tmp_path, variables, source, ref="main")
        assert directory, errors
        assert [run(directory / name).strip() for name in ("gregor", "gregor-sim")] == [code, code]
        assert len((tmp_path / "builds").read_text().splitlines()) == builds
    assert str(source) not in (tmp_path / "builds").read_text()


def test_action_caches_nothing_when_build_fails(action_source, tmp_path):
    source, variables = action_source
    (source / "code").write_text("false")
    directory, errors = run_action(tmp_path, variables, source)
    assert not directory and "the build has failed" in errors and not (tmp_path / "cache").exists(), errors


def test_action_does_not_build_when_download_fails(action_source, tmp_path):
    source, variables = action_source
    variables["GITHUB_SERVER_URL"] = f"file://{tmp_path}"
    for given in {"ref": f"v{VERSION}"}, {"ref": "main", "version": VERSION}, {"repository": "team/gregor"}:
        directory, errors = run_action(tmp_path, variables, source, **given)
        assert not directory and "cannot get SHA256SUMS" in errors and not (tmp_path / "builds").exists(), errors


def test_action_finds_archive_that_macos_has_packed(tmp_path):
    uname = "case $1 in -s) echo Darwin ;; -m) echo arm64 ;; -sm) echo Darwin arm64 ;; esac"
    programs = {"uname": uname, "gregor": f"echo gregor {VERSION}", "gregor-sim": ""}
    macos = {"PATH": write_scripts(tmp_path / "programs", programs)}
    archive = run(ROOT / "packaging/archive", tmp_path / "programs", tmp_path, env=os.environ | macos).strip()
    (tmp_path / "SHA256SUMS").write_text(run(ROOT / "packaging/sha256", Path(archive).name, cwd=tmp_path))
    directory, errors = run_action(tmp_path, macos, source=tmp_path)
    assert directory, errors

    packaged = subprocess.run([ROOT / "packaging/packages", tmp_path], capture_output=True, text=True)
    assert packaged.returncode == 1 and f"no archive of gregor {VERSION} for Linux" in packaged.stderr


def test_action_installs_release_from_server(release, tmp_path):
    downloads = tmp_path / "team/gregor/releases/download"
    downloads.mkdir(parents=True)
    (downloads / f"v{VERSION}").symlink_to(release)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        github = {"GITHUB_SERVER_URL": f"http://127.0.0.1:{server.server_port}"}
        _, missing = run_action(tmp_path, github, repository="team/gregor", version="v99.0.0")
        directory, errors = run_action(tmp_path, github, ref=f"v{VERSION}")
        server.shutdown()
    assert "name a published release" in missing
    assert directory, errors
    run(directory / "gregor", "sim", "run", "leader-power-loss", "--seeds", 1, cwd=tmp_path, env={})


def test_action_installs_nothing_unless_checksum_matches(tmp_path):
    archive, sums = tmp_path / f"{NAME}.tar.gz", tmp_path / "SHA256SUMS"
    with tarfile.open(archive, "w:gz", dereference=True) as tar:
        for name in "gregor", "gregor-sim":
            tar.add(shutil.which("bash"), f"{NAME}/{name}")
    right, wrong = hashlib.sha256(archive.read_bytes()).hexdigest(), "0" * 64
    for listed, inputs, message in [
        (f"{wrong}  {archive.name}", {}, f"has the checksum {right}, not {wrong}"),
        (f"{right}  {archive.name}", {"sha256": wrong}, f"has the checksum {right}, not {wrong}"),
        (f"{right}  another.tar.gz", {}, "does not list"),
        ("", {}, "does not list"),
        ("", {"version": "1/../2"}, "is not a version"),
        ("", {"source": "", "version": VERSION}, "set the repository"),
    ]:
        sums.write_text(listed)
        directory, errors = run_action(tmp_path, **{"source": tmp_path} | inputs)
        assert not directory and message in errors, errors
    directory, errors = run_action(tmp_path, source=tmp_path, sha256=right)
    assert directory, errors


def test_action_compares_with_base_of_merge_and_updates_its_comment(tmp_path):
    calls, summary = tmp_path / "calls", tmp_path / "summary"
    stand_ins = {
        "gregor": 'echo "## FAIL" >gregor-runs/report.md; exit 1',
        "gh": 'if [ "$2" = --paginate ]; then echo "$COMMENT_ID"; else cat >body; fi',
    }
    for name, script in stand_ins.items():
        (tmp_path / name).write_text(f'#!/bin/sh\necho "$*" >>calls\n{script}\n')
        (tmp_path / name).chmod(0o755)

    def git(*arguments):
        return run("git", "-c", "user.name=a", "-c", "user.email=a@example.com", *arguments, cwd=tmp_path).strip()

    git("init", "--quiet")
    tree = git("write-tree")
    stale, base, head = (git("commit-tree", "-m", name, tree) for name in ("stale", "base", "head"))
    git("update-ref", "HEAD", git("commit-tree", "-m", "merge", "-p", base, "-p", head, tree))

    step = ACTION["runs"]["steps"][-1]
    given = {"CHECK": "kafka\n--rack-count '3'", "COMMENT": "true", "BASE": stale, "HEAD": head, "PULL_REQUEST": "7"}
    given = {f"GREGOR_{name}": value for name, value in given.items()}
    assert given.keys() <= step["env"].keys()
    runner = {"GITHUB_ACTION_PATH": ROOT, "GITHUB_STEP_SUMMARY": summary, "GITHUB_REPOSITORY": "a/b"}
    runner["PATH"] = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"

    for comment_id, request in ("", "POST repos/a/b/issues/7/comments"), ("9", "PATCH repos/a/b/issues/comments/9"):
        environment = given | runner | {"COMMENT_ID": comment_id}
        assert subprocess.run([step["shell"], "-ec", step["run"]], env=environment, cwd=tmp_path).returncode == 1
        check, search, write = calls.read_text().splitlines()[-3:]
        marker, report = (tmp_path / "body").read_text().splitlines()
        assert check.startswith(f"sim check kafka --rack-count 3 --baseline-ref {base} ")
        assert marker in search and request in write and report in summary.read_text()
