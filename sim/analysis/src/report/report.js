// The report's page: the verdict, its cause and the outcomes, above the charts.

const run = JSON.parse(document.getElementById("data").textContent);
run.records.lost = run.affected.lost ?? [];
const advice = JSON.parse(document.getElementById("advice").textContent);
const recording = new Recording(run.timeline);
const byId = (id) => document.getElementById(id);
const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const sentence = (text) => (/^[a-z]+ /.test(text) ? capitalized(text) : text) + (text.endsWith(".") ? "" : ".");
const isMissed = (finding) => run.outcomes.some((outcome) => outcome.name === finding.outcome && outcome.missed);
const isViolation = run.failure?.kind === "violation";
const failedAssertion = run.assertions.find((assertion) => assertion.is_failure);

// The findings of the first screen: the causes of the failure, or else the most serious one.
const { findings } = run;
const isHead = (finding, index) => finding.is_cause || (!index && !failedAssertion);
const headFindings = isViolation ? [] : findings.filter(isHead).slice(0, 2);

const toEvent = ([at, node, kind, partition, text, notable]) => ({ at, node, kind, partition, text, notable });

// Returns the recorded events within `tolerance` of a time.
function eventsNear(at, tolerance) {
  const { events } = recording;
  return events.slice(lowerBound(events, at - tolerance), lowerBound(events, at + tolerance + 1)).map(toEvent);
}

function focusOfFailure({ at, guarantee }) {
  const named = run.subject.partitions.find((name) => recording.partitions.includes(name));
  const event = guarantee && recording.violating_event ? toEvent(recording.violating_event) : undefined;
  const fault = recording.faults.findLast((fault) => fault.from <= at);
  return {
    event,
    at,
    from: Math.max(fault?.from ?? at - 2 * SECOND, at - 30 * SECOND),
    // A request that a broker has answered wrongly is no event.
    node: event?.node ?? run.subject.node ?? undefined,
    partition: named ?? event?.partition ?? undefined,
    text: event ? `${recording.nameOf(event.node)} ${event.text}` : `the ${failedAssertion ? "assertion" : "run"} fails`,
    isBad: true,
  };
}

function focusOfFinding(finding) {
  const { outcome, partition, node, from, at } = finding;
  const events = eventsNear(at, 1000).filter((event) => event.node === node && event.notable);
  const own = events.filter((event) => event.partition === partition);
  const event = own.find((event) => event.kind === "log-truncated") ?? own[0] ?? events.find((it) => !it.partition);
  const resumes = { write_outage: "writes resume", read_outage: "reads resume" }[outcome];
  const text = resumes ?? (event ? `${recording.nameOf(node)} ${event.text}` : finding.summary.replace(/\.$/, ""));
  const where = partition && !text.includes(partition) ? ` (${partition})` : "";
  const known = recording.partitions.includes(partition) ? partition : undefined;
  const isBad = isMissed(finding) || outcome === "lost";
  // An outage names the leader with which it began, but the one at its end serves the client again.
  const actor = resumes ? recording.statesOf(partition).findLast((state) => state.from <= at)?.leader : node;
  return { partition: known, node: actor, from, at, text: text + where, isBad, event: resumes ? undefined : event };
}

const focus = run.subject ? focusOfFailure(run.failure) : headFindings.map(focusOfFinding)[0];

function addRows(list, rows) {
  for (const [term, ...content] of rows.filter(Boolean)) {
    list.append(element("dt", "", term), element("dd", "", ...content));
  }
}

// Keeps a number on the same line as its unit or its broker.
const unbroken = (text) => text.replace(/(\d) s\b/g, "$1\u00a0s").replace(/(roker) (\d)/g, "$1\u00a0$2");
const findingRow = (term, { summary, cause }) => [term, element("strong", "", summary), " " + unbroken(cause)];

const explanationRow = ({ heading, lines, is_verbatim }) => [
  heading,
  is_verbatim ? element("pre", "", lines.join("\n")) : unbroken(lines.join(" ")),
];

const adviceRow = ({ heading, details }, index) => [
  index ? "" : run.is_inconclusive ? "Further run" : "Tested changes",
  element("strong", "", heading),
  " " + unbroken(details.join(" ")),
];

function settingsRow() {
  const code = (setting) => element("code", "setting", setting);
  const deciding = new Set(headFindings.flatMap((finding) => finding.settings));
  if (deciding.size) return ["Settings", ...[...deciding].map(code), element("span", "muted", ` ${run.cluster}`)];

  const topics = Object.keys(run.topics);
  const topic = topics.find((name) => name === focus?.partition?.replace(/-\d+$/, "")) ?? topics[0];
  return ["Settings", ...run.topics[topic].map(code), element("span", "muted", ` on ${topic}; ${run.cluster}`)];
}

function renderVerdict() {
  const { failure, mutant } = run;
  const statuses = { violation: "Bug", expectation: "Failed", scenario: "Incomplete", service: "Failed" };
  const withoutFailure = run.is_inconclusive ? "inconclusive" : "passed";
  byId("verdict").classList.add(failure?.kind ?? withoutFailure);
  byId("status").textContent = statuses[failure?.kind] ?? capitalized(withoutFailure);
  let headline = run.is_inconclusive ? capitalized(run.headline) : run.headline;
  const rows = headFindings.map((finding, index) => findingRow(index ? "Also" : "What happened", finding));
  if (isViolation) {
    const subject = mutant ? "With an injected bug, gregor" : "gregor has a bug: it";
    const what = failure.guarantee ? "broke a guarantee" : `failed (${failure.name})`;
    const where = run.subject?.text ? ` for ${run.subject.text}` : "";
    headline = `${subject} ${what}${where} at ${formatSeconds(failure.at)}.`;
    const name = element("span", "muted", ` Invariant ${failure.name}`);
    rows.push(
      failure.guarantee && ["Should hold", element("strong", "", sentence(failure.guarantee)), name],
      ["What happened", sentence(failure.what)],
    );
  }
  const printed = failedAssertion?.output ?? [];
  if (printed.length > 1) rows.push(["It printed", element("pre", "", printed.join("\n"))]);
  if (run.failure_state) rows.push(["State then", stateTables(run.failure_state)]);
  rows.push(...run.open_questions.map((question) => ["Open question", `${question}.`]));
  if (run.is_inconclusive) rows.push(...advice.map(adviceRow));
  if (run.checked && !isViolation) rows.push(["Invariants", run.checked]);
  if (mutant) {
    const name = element("span", "muted", ` Mutant ${mutant.name}`);
    rows.push(["Injected bug", sentence(mutant.about ?? "not described in this build"), name]);
  }
  byId("headline").textContent = headline;
  addRows(byId("cause"), run.explanation && !isViolation ? run.explanation.map(explanationRow) : [...rows, settingsRow()]);
  if (!run.is_inconclusive) addRows(byId("cause"), advice.map(adviceRow));
}

function renderOutcomes() {
  const labels = { failed: "failed sends", moved: "moved partitions", unowned: "unowned time" };
  const label = ({ name, scope }) => (labels[name] ?? name.replaceAll("_", " ")) + (scope ? ` of ${scope}` : "");
  const isZero = (outcome) => outcome.is_zero && !outcome.missed && outcome.name !== "lost";
  const isShown = (outcome) => (outcome.value !== null && !isZero(outcome)) || outcome.missed;
  for (const outcome of run.outcomes.filter(isShown)) {
    const { value, expected, missed, is_zero, is_exact } = outcome;
    // After a violation, the run does not compare its outcomes.
    const state = missed ? "missed" : expected && !isViolation ? "met" : "";
    const mark = { missed: "✗ ", met: "✓ ", "": "" }[state];
    const note = expected ? mark + (is_exact ? `expected ${expected}` : expected) : "no limit";
    const parts = [element("span", "", capitalized(label(outcome))), element("b", "", value ?? "–")];
    if (outcome.is_percentile) parts.push(element("span", "", "99th percentile"));
    const classes = `outcome ${state} ${is_zero && !missed ? "zero" : ""}`;
    byId("outcomes").append(element("div", classes, ...parts, element("small", "", note)));
  }
  const list = (lead, outcomes) => (outcomes.length ? `${lead}: ${outcomes.map(label).join(", ")}. ` : "");
  const unmeasured = run.outcomes.filter((outcome) => outcome.value === null && !outcome.missed);
  const why = isViolation ? ", because the bug ended the run" : "";
  const text = list("All 0", run.outcomes.filter(isZero)) + list(`Not measured${why}`, unmeasured);
  if (text) byId("outcomes").append(element("div", "outcome unmeasured", text));
}

function renderLegend() {
  const entries = [
    ["acknowledged to producers", "acknowledged", ""],
    run.records.consumed.length && ["consumed", "consumed", ""],
    run.records.lost.length && ["acknowledged, and then lost", "bad", "area"],
    recording.faults.length && ["fault", "fault-fill", "area"],
  ];
  for (const [text, colour, shape] of entries.filter(Boolean)) {
    const swatch = element("i", shape);
    swatch.style.background = `var(--${colour})`;
    byId("legend").append(element("span", "", swatch, text));
  }
}

function accountingRow([name, { total, counts }]) {
  const parts = Object.entries(counts).map(([result, count]) => `${count} ${result.replace("_", " ")}`);
  return total && [capitalized(name), `${total} = ${parts.join(" + ")}`];
}

function renderDetails() {
  const { from, to } = recording.traffic.detail;
  const detail = `${formatSeconds(from, 3)} to ${formatSeconds(Math.min(to, recording.end), 3)}`;
  const others = findings.filter((finding) => !headFindings.includes(finding));
  addRows(byId("details"), [
    ...others.map((finding) => findingRow(capitalized(finding.outcome.replaceAll("_", " ")), finding)),
    ...Object.entries(run.accounting ?? {}).map(accountingRow),
    ...run.caveats.map((caveat) => ["Caveat", caveat]),
    ...run.omitted_steps.map((step) => ["Omitted step", step]),
    ["Detail", `This page has every message and event from ${detail}. A replay with --trace has them for any time.`],
    ["Replay", element("code", "", `gregor sim replay ${run.token}`)],
    ["Code version", element("code", "", run.code_version)],
    ["Hash of all events", element("code", "", run.hash)],
  ]);
}

document.title = `${run.title} · gregor`;
byId("title").textContent = run.title;
byId("run").textContent = [run.source, run.variant, `seed ${run.seed}`].filter(Boolean).join(" · ");
renderVerdict();
renderOutcomes();
renderLegend();
renderDetails();
const chart = new RecordsChart(byId("records"), recording, run.records, run.affected, focus);
const charts = [chart];
if (run.assertions.length) charts.push(new AssertionsChart(byId("assertions"), chart, run.assertions));
const { writes, reads, lag } = run.delays;
const latencies = [["end to end", "consumed", reads], ["write", "acknowledged", writes]];
if (writes.length) charts.push(new LatencyChart(byId("latency"), chart, latencies));
if (lag.length) charts.push(new LagChart(byId("lag"), chart, [["lag", "consumed", lag]]));
const selectTime = (at) => lanes.select(at);
for (const { plot } of charts) plot.canvas.addEventListener("click", (event) => selectTime(plot.timeOf(event)));
// It tells a click from a drag by itself.
if (run.groups.length) charts.push(new OwnersChart(byId("owners"), chart, run.groups, selectTime));
const panel = new StatePanel(byId("state"), recording.state);
const lanes = new TimelineWithState(byId("timeline"), recording, focus, panel, charts.map(({ plot }) => plot));
