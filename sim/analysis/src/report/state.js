// The state of the cluster at one moment. Each cell comes as a list of [moment, text], so this only looks them up.
// A moment is a millisecond for which the report has the state. Each event has one.

// Draws tables as the terminal prints them: { heading, columns, rows }, where a row ends with its host's condition.
function stateTables(tables) {
  const drawn = [];
  for (const { heading, columns, rows } of tables) {
    const isNumeric = (column) => rows.every((row) => /^(-?\d+|-)$/.test(row[column]));
    const cell = (tag) => (text, column) =>
      element(tag, column === columns.length ? "condition" : isNumeric(column) ? "number" : "", text);
    const lines = [columns.map(cell("th")), ...rows.map((row) => row.map(cell("td")))];
    const table = rows.length ? element("table", "", ...lines.map((cells) => element("tr", "", ...cells))) : "";
    const [, subject, rest] = heading.match(/^(.*?:(?: |$))?(.*)$/s);
    // A table without a heading continues the one before it.
    if (!heading && drawn.length) drawn.at(-1).append(table);
    else drawn.push(element("div", "", element("p", "", element("strong", "", subject ?? ""), rest), table));
  }
  return element("div", "state-tables", ...drawn);
}

class StatePanel {
  constructor(parent, history) {
    Object.assign(this, { parent, history });
  }

  // Returns the tables at a moment. Those of internal topics, and of other partitions than `partition`, are left out.
  tablesAt(at, partition) {
    const textOf = (cell = []) => cell[lowerBound(cell, at + 1) - 1]?.[1] ?? null;
    const isChosen = (name) => (partition ? name === partition : !name.startsWith("__"));
    const isShown = ({ id }) => !id.partition || isChosen(id.partition);
    const rowAt = ({ host, cells }) => [...cells.map(textOf), textOf(this.history.conditions[host]) ?? ""];
    const tableAt = ({ heading, columns, rows }) => ({
      heading: textOf(heading) ?? "",
      columns,
      rows: rows.map(rowAt).filter((row) => row[0] !== null),
    });
    // The panel is small, so it starts with what the lanes above it show.
    const isOfNodes = ({ id }) => typeof id === "string";
    const tables = this.history.tables.filter(isShown).sort((one, other) => isOfNodes(one) - isOfNodes(other));
    return tables.map(tableAt).filter((table) => table.heading || table.rows.length);
  }

  show(at, partition, onClose) {
    this.parent.hidden = at === null;
    if (at === null) return;
    const { moments } = this.history;
    const moment = moments[Math.max(0, lowerBound(moments, Math.round(at / 1000) + 1, (it) => it) - 1)];
    const title = element("h2", "", `The state at ${formatSeconds(moment * 1000, 3)}`);
    const close = Object.assign(element("button", "", "Close"), { onclick: onClose });
    const tables = stateTables(this.tablesAt(moment, partition));
    const { scrollTop } = this.parent;
    this.parent.replaceChildren(element("div", "heading", title, close), tables);
    this.parent.scrollTop = scrollTop;
  }
}

// The lanes, which share their selected time with the other `plots` and the panel of the state. The address has that
// time in seconds, as in #at=12.5.
class TimelineWithState extends Timeline {
  constructor(parent, recording, focus, panel, plots) {
    super(parent, recording, focus);
    Object.assign(this, { parent, panel, plots });
    plots.forEach((plot) => plot.selectByKeys((at) => this.select(at)));
    addEventListener("keydown", ({ key }) => key === "Escape" && this.deselect());
    addEventListener("hashchange", () => this.followAddress());
    this.followAddress();
  }

  followAddress() {
    const seconds = parseFloat(new URLSearchParams(location.hash.slice(1)).get("at"));
    if (Number.isNaN(seconds)) return;
    this.select(seconds * SECOND);
    this.parent.parentElement.scrollIntoView();
  }

  select(at, row) {
    super.select(Math.round(clamp(at, this.recording.start, this.recording.end)), row);
    this.showState();
  }

  deselect() {
    super.deselect();
    this.showState();
  }

  // Another partition has other tables.
  renderLog() {
    super.renderLog();
    if (this.partition !== this.shownPartition) this.showState();
  }

  showState() {
    // The constructor of the lanes gets here first.
    if (!this.panel) return;
    this.shownPartition = this.partition;
    const address = this.selected === null ? location.href.split("#")[0] : `#at=${this.selected / SECOND}`;
    history.replaceState(null, "", address);
    this.plots.forEach((plot) => plot.mark(this.selected));
    this.panel.show(this.selected, this.partition, () => this.deselect());
  }
}
