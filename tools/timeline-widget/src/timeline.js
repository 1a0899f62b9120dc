// The lanes of a recording: one for each node and client, one partition's leader and offsets, and the event log.

class Timeline {
  static QUIET_APIS = ["ApiVersions", "BrokerHeartbeat", "BrokerProbe", "Metadata", "MetadataFetch", "Raft"];
  static ARROWS_MAX = 400;
  static LOG_ROWS = 300;

  // `focus` is the decisive event, if there is one: { partition, node, from, at, text, isBad, event }.
  constructor(parent, recording, focus) {
    Object.assign(this, { recording, focus, selected: null, samples: new Map() });
    this.partition = focus?.partition ?? recording.partitions[0] ?? "";
    const isShown = (host) => host.kind !== "tool" || host.id === focus?.node;
    this.hosts = new Set(recording.hosts.filter(isShown).map((host) => host.id));
    this.apis = new Set(recording.apis.filter((api) => !Timeline.QUIET_APIS.includes(api)));
    this.entries = this.logEntries();
    const chart = element("div");
    this.log = Object.assign(element("div", "event-log"), { tabIndex: 0, role: "region", ariaLabel: "Events" });
    parent.append(this.toolbar(), element("div", "lanes", chart, this.log));
    this.plot = new Plot(chart, () => this.draw());
    this.listen(this.plot.canvas);
    this.plot.selectByKeys((at) => this.select(at));
    this.log.addEventListener("keydown", (event) => this.stepThroughLog(event));
    this.showFocus();
  }

  // ---- Controls ----

  toolbar() {
    const { recording } = this;
    const button = (text, onclick) => Object.assign(element("button", "", text), { onclick });
    const refresh = () => {
      this.draw();
      this.renderLog();
    };
    const options = recording.partitions.map((name) => new Option(name, name));
    const select = element("select", "", new Option("All partitions", ""), ...options);
    Object.assign(select, { value: this.partition, ariaLabel: "Partition" });
    select.onchange = () => {
      this.partition = select.value;
      refresh();
    };
    const checkboxes = (title, set, choices) => {
      const checkbox = ([value, text]) => {
        const input = Object.assign(element("input"), { type: "checkbox", checked: set.has(value) });
        input.onchange = () => {
          set[input.checked ? "add" : "delete"](value);
          refresh();
        };
        return element("label", "", input, " " + text);
      };
      return element("fieldset", "", element("legend", "", title), ...choices.map(checkbox));
    };
    const filters = element(
      "div",
      "card",
      checkboxes("Lanes", this.hosts, recording.hosts.map((host) => [host.id, host.name])),
      checkboxes("Messages", this.apis, [...recording.apis].sort().map((api) => [api, api])),
    );
    const centre = () => {
      const at = this.selected ?? this.focus?.at;
      return at >= this.view.from && at <= this.view.to ? at : (this.view.from + this.view.to) / 2;
    };
    return element(
      "div",
      "toolbar",
      select,
      button(this.focus ? "Decisive event" : "Timeline", () => this.showFocus()),
      button("Entire run", () => this.show(recording.start, recording.end)),
      button("Zoom in", () => this.zoom(centre(), 1 / 3)),
      button("Zoom out", () => this.zoom(centre(), 3)),
      element("details", "", element("summary", "", "Filters"), filters),
    );
  }

  listen(canvas) {
    const { plot } = this;
    let drag = null;
    const onWheel = (event) => {
      // Without a modifier the wheel scrolls the page. A pinch on a touchpad sets ctrlKey.
      if (!event.ctrlKey && !event.metaKey) return;
      event.preventDefault();
      this.zoom(plot.timeAt(event.offsetX), Math.exp(clamp(event.deltaY, -40, 40) * 0.01));
    };
    canvas.addEventListener("wheel", onWheel, { passive: false });
    canvas.addEventListener("pointerdown", (event) => {
      drag = { x: event.clientX, ...this.view, moved: false };
      canvas.setPointerCapture(event.pointerId);
    });
    canvas.addEventListener("pointermove", (event) => {
      if (!drag || !(drag.moved ||= Math.abs(event.clientX - drag.x) > 3)) return;
      const shift = ((drag.x - event.clientX) / (plot.right - plot.left)) * (drag.to - drag.from);
      this.show(drag.from + shift, drag.to + shift);
    });
    canvas.addEventListener("pointerup", ({ offsetX, offsetY }) => {
      if (drag && !drag.moved) this.select(plot.hintAt(offsetX, offsetY)?.at ?? plot.timeAt(offsetX));
      drag = null;
    });
    canvas.addEventListener("pointercancel", () => (drag = null));
  }

  show(from, to) {
    const { start, end } = this.recording;
    const span = clamp(to - from, 50, Math.max(end - start, 50) * 1.1);
    // The margin after the end keeps a violation, which is the last event, off the edge.
    from = clamp(from, start, end + span * 0.15 - span);
    this.view = { from, to: from + span };
    this.draw();
  }

  zoom(at, factor) {
    this.show(at - (at - this.view.from) * factor, at + (this.view.to - at) * factor);
  }

  showFocus() {
    const { from, at } = this.focus ?? { from: Math.min(0, this.recording.end), at: this.recording.end };
    const span = Math.max(at - from, SECOND);
    this.deselect();
    this.show(at - span * 1.06, at + span * (this.focus ? 0.3 : 0));
    this.renderLog();
  }

  // If the time is that of a `row` of the log, the log stays as it is. Otherwise it lists the entries around the time.
  select(at, row) {
    const { from, to } = this.view;
    this.selected = at;
    if (at < from || at > to) this.show(at - (to - from) / 2, at + (to - from) / 2);
    else this.draw();
    if (row) this.highlight(row);
    else this.renderLog();
  }

  deselect() {
    this.selected = null;
    this.plot.mark(null);
    this.highlight(null);
  }

  highlight(row) {
    this.log.querySelector(".selected")?.classList.remove("selected");
    row?.classList.add("selected");
  }

  // The arrow keys select the previous or the next line, starting with the first one in view.
  stepThroughLog(event) {
    const step = { ArrowUp: -1, ArrowDown: 1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    const { log } = this;
    const rows = [...log.querySelectorAll("tr")].filter((row) => row.onclick);
    const current = rows.findIndex((row) => row.matches(".selected"));
    const row = current < 0 ? rows.find((row) => row.offsetTop >= log.scrollTop) : rows[current + step];
    if (!row) return;
    row.click();
    log.scrollTop = clamp(log.scrollTop, row.offsetTop + row.offsetHeight - log.clientHeight, row.offsetTop);
  }

  // ---- Lanes ----

  draw() {
    const { plot, recording, partition } = this;
    plot.layOut(this.view, plot.parent.clientWidth < 500 ? 96 : 124, 4);
    this.rows = new Map();
    let y = 50;
    const shown = recording.hosts.filter((host) => this.hosts.has(host.id));
    for (const host of [...shown.filter((it) => it.kind !== "node"), ...shown.filter((it) => it.kind === "node")]) {
      const size = host.kind === "node" ? 72 : 38;
      this.rows.set(host.id, { host, top: y, size, middle: y + (host.kind === "node" ? 27 : 26) });
      y += size;
    }
    plot.clear(y + (partition ? this.partitionHeight() : 4));
    const bottom = plot.height - (partition ? 24 : 0);
    plot.timeAxis(20, bottom, 9);
    this.rows.forEach((row) => this.drawLane(row));
    this.drawFaults();
    this.drawMessages();
    if (partition) this.drawPartition(y + 12);
    this.drawMarkers(bottom);
    this.drawEvents();
  }

  // Draws a lane's name, and for a node when it runs and when it leads the partition.
  drawLane({ host, top, size, middle }) {
    const { plot, recording } = this;
    plot.line([[0, top + size - 0.5], [plot.right, top + size - 0.5]], plot.colours.border);
    const nameY = host.kind === "node" ? middle : top + 12;
    plot.label(host.name, 0, nameY, { weight: 600, size: 13 });
    const detail = { colour: plot.colours.muted, size: 11 };
    plot.label(plot.fit(host.detail, plot.left - 8, detail), 0, nameY + 15, detail);
    if (host.kind !== "node") return;
    const changes = recording.processes.filter((row) => row[1] === host.id);
    changes.forEach(([from, , state], index) => {
      const span = plot.span({ from, to: changes[index + 1]?.[0] ?? recording.end });
      if (!span) return;
      const style = state === "started" ? { width: 2, alpha: 0.5 } : { dash: [2, 5] };
      plot.line([[span.left, middle], [span.left + span.width, middle]], plot.colours.muted, style);
      if (state !== "started") plot.hint(span, middle - 6, 12, from, `${host.name}: ${state.replace("-", " ")}`);
    });
    for (const state of recording.statesOf(this.partition).filter((state) => state.leader === host.id)) {
      const span = plot.span(state);
      if (span) plot.box(span, middle - 6, 12, recording.colourOf(host.id), 0.35);
    }
  }

  drawFaults() {
    const { plot } = this;
    for (const fault of this.recording.faults) {
      const span = plot.span(fault);
      for (const row of span ? fault.nodes.map((id) => this.rows.get(id)).filter(Boolean) : []) {
        const style = { colour: plot.colours.fault, weight: 600 };
        plot.box(span, row.top, row.size - 1, plot.colours["fault-fill"], 0.15);
        plot.label(plot.fit(fault.label, span.width - 10, style), span.left + 6, row.top + 10, style);
        plot.hint(span, row.top, 18, fault.from, fault.description);
      }
    }
  }

  // Draws each message as an arrow, or with too many the number that each lane sends. A simulated run has its messages
  // only for the times of its detail, and their numbers for all others.
  drawMessages() {
    const { plot, recording, rows, view } = this;
    const { messages, apis, traffic: { counts = [], interval = 0, detail } = {} } = recording;
    const visible = messages
      .slice(lowerBound(messages, view.from), lowerBound(messages, view.to))
      .filter(([, from, to, api]) => from !== to && rows.has(from) && rows.has(to) && this.apis.has(apis[api]));
    const columns = new Map([...rows.keys()].map((id) => [id, []]));
    let most = 1;
    const add = (from, column, count) => {
      const counts = columns.get(from);
      most = Math.max(most, (counts[column] = (counts[column] ?? 0) + count));
    };
    const columnOf = (at) => Math.floor(plot.x(clamp(at, view.from, view.to)) / 3);
    const isNear = !detail || view.to - view.from < 3 * (detail.to - detail.from);
    if (isNear && visible.length <= Timeline.ARROWS_MAX) visible.forEach((it) => this.drawArrow(it, visible.length < 60));
    else visible.forEach(([at, from]) => add(from, columnOf(at), 1));

    const columnTime = plot.timeAt(3) - plot.timeAt(0);
    const summarized = counts.slice(lowerBound(counts, view.from - interval), lowerBound(counts, view.to));
    for (const [at, from, , count] of summarized.filter(([, from, api]) => rows.has(from) && this.apis.has(apis[api]))) {
      const first = columnOf(at);
      for (let column = first; column < Math.max(first + 1, columnOf(at + interval)); column++) {
        const time = plot.timeAt(column * 3);
        if (time < detail.from || time > detail.to) add(from, column, count * Math.min(1, columnTime / interval));
      }
    }
    columns.forEach((counts, id) => {
      counts.forEach((count, column) => {
        const size = 2 + 14 * Math.sqrt(count / most);
        plot.box({ left: column * 3, width: 2 }, rows.get(id).middle - size / 2, size, plot.colours.muted, 0.3);
      });
    });
  }

  drawArrow([at, from, to, api, version, isRequest, bytes, arrives], isLabelled) {
    const { plot, recording } = this;
    const [x1, y1, target] = [plot.x(at), this.rows.get(from).middle, this.rows.get(to).middle];
    const [x2, y2] = arrives === null ? [x1 + 12, (y1 + target) / 2] : [plot.x(arrives), target];
    const colour = arrives === null ? plot.colours.bad : recording.colourOf(isRequest ? to : from);
    plot.line([[x1, y1], [x2, y2]], colour, { dash: isRequest ? [] : [4, 3], alpha: 0.55 });
    const angle = Math.atan2(y2 - y1, x2 - x1);
    const barb = (turn) => [x2 - 7 * Math.cos(angle + turn), y2 - 7 * Math.sin(angle + turn)];
    if (arrives === null) [4, -4].forEach((dy) => plot.line([[x2 - 4, y2 - dy], [x2 + 4, y2 + dy]], colour));
    else plot.area([[x2, y2], barb(0.35), barb(-0.35)], colour, 0.8);
    const name = recording.apis[api];
    if (isLabelled && isRequest) plot.label(name, (x1 + x2) / 2 + 4, (y1 + y2) / 2, { colour, size: 11 });
    const result = arrives === null ? "not delivered" : `delivered after ${((arrives - at) / 1000).toFixed(1)} ms`;
    const route = `${recording.nameOf(from)} to ${recording.nameOf(to)}`;
    const text = `${formatSeconds(at, 3)}: ${name} ${isRequest ? "v" + version : "response"}, ${route}`;
    const contains = (x, y) => {
      const along = clamp(((x - x1) * (x2 - x1) + (y - y1) * (y2 - y1)) / ((x2 - x1) ** 2 + (y2 - y1) ** 2), 0, 1);
      return Math.hypot(x - x1 - along * (x2 - x1), y - y1 - along * (y2 - y1)) < 4;
    };
    plot.hints.push({ contains, at, text: `${text}, ${bytes} bytes, ${result}` });
  }

  // Draws each notable event as a dot, and its text where there is room. Those of the partition have priority.
  drawEvents() {
    const { plot, view, focus } = this;
    const isShown = (it) => it.notable && it.at >= view.from && it.at <= view.to && this.rows.has(it.id);
    const events = this.entries.filter((entry) => isShown(entry) && this.matches(entry));
    for (const { at, id, text } of events.sort((one, other) => !one.partition - !other.partition)) {
      const [x, row] = [plot.x(at), this.rows.get(id)];
      plot.dot(x, row.middle, 3, plot.colours.text);
      plot.hint({ left: x - 4, width: 8 }, row.middle - 6, 12, at, `${row.host.name} ${text}`);
      // A text ends before the line of the decisive event.
      const limit = focus && at < focus.at - 1 && plot.x(focus.at) - x > 90 ? plot.x(focus.at) : plot.right;
      const style = { size: 11 };
      const shortened = row.host.kind === "node" ? plot.fit(text, Math.min(limit - x - 10, 330), style) : "";
      [17, 32].some((below) => plot.label(shortened, x + 4, row.middle + below, style));
    }
    const row = this.rows.get(focus?.node);
    if (row && focus.at >= view.from && focus.at <= view.to) {
      plot.dot(plot.x(focus.at), row.middle, 7, plot.colours.card);
      plot.dot(plot.x(focus.at), row.middle, 5, plot.colours[focus.isBad ? "bad" : "text"]);
    }
  }

  partitionHeight() {
    return 190;
  }

  // Draws the partition's leader, and each replica's high watermark and log end offset.
  drawPartition(top) {
    const { plot, recording, partition } = this;
    const muted = { colour: plot.colours.muted, size: 11 };
    plot.label(plot.fit(partition, plot.left - 8, { weight: 600 }), 0, top + 11, { weight: 600 });
    plot.leaderBar(recording, partition, top);
    const replicas = recording.nodes.map((id) => [id, this.offsetsOf(id)]).filter(([, samples]) => samples.length);
    if (!replicas.length) return;
    const all = replicas.flatMap(([, samples]) => samples);
    const low = all.reduce((least, [, , mark, end]) => Math.min(least, mark, end), Infinity);
    const high = all.reduce((most, sample) => Math.max(most, sample[3]), low + 1);
    const y = (offset) => top + 148 - ((offset - low) / (high - low)) * 110;
    for (const offset of [low, high]) {
      plot.label(`offset ${offset}`, plot.left - 10, y(offset), { ...muted, align: "right" });
    }
    let x = plot.left;
    for (const [id, samples] of replicas) {
      const colour = recording.colourOf(id);
      const steps = (column) =>
        samples.flatMap((sample, index) => {
          const until = samples[index + 1]?.[0] ?? Math.min(this.view.to, recording.end);
          return [sample[0], until].map((at) => [Math.max(plot.x(at), plot.left), y(sample[column])]);
        });
      plot.line(steps(3), colour, { dash: [3, 3] });
      plot.line(steps(2), colour, { width: 2 });
      plot.label(recording.nameOf(id), x, top + 168, { colour, weight: 600, size: 11 });
      x += plot.measure(recording.nameOf(id), { weight: 600, size: 11 }) + 14;
    }
    plot.label("solid: high watermark, dashed: log end offset", x, top + 168, muted);
  }

  // Returns a replica's offsets in the view, after the last earlier ones.
  offsetsOf(id) {
    const key = `${this.partition} ${id}`;
    if (!this.samples.has(key)) this.samples.set(key, this.recording.offsetsOf(this.partition, id));
    const all = this.samples.get(key);
    return all.slice(Math.max(0, lowerBound(all, this.view.from) - 1), lowerBound(all, this.view.to));
  }

  drawMarkers(bottom) {
    const { plot, focus, view } = this;
    const isVisible = (at) => at !== null && at >= view.from && at <= view.to;
    const mark = (at, colour, style) => plot.line([[plot.x(at), 24], [plot.x(at), bottom]], colour, style);
    plot.mark(this.selected);
    if (focus && isVisible(focus.at)) {
      const colour = plot.colours[focus.isBad ? "bad" : "text"];
      mark(focus.at, colour, { width: 2 });
      plot.flag(focus.text, focus.at, 34, colour);
    }
    for (const [at, text] of this.recording.phases.filter(([at]) => isVisible(at))) {
      mark(at, plot.colours.muted, { dash: [2, 4] });
      plot.label(text, plot.x(at) + 5, 34, { colour: plot.colours.muted, size: 11 });
    }
  }

  // ---- Event log ----

  // Returns all entries except messages and offsets, by time. The notable ones are the event log.
  logEntries() {
    const { recording, focus } = this;
    const event = ([at, id, , partition, text, isNotable]) => {
      const isDecisive = focus?.event?.at === at && focus.event.node === id && focus.event.text === text;
      const notable = isDecisive || (Boolean(isNotable) && !recording.event_log);
      return { at, id, partition, text, notable, kind: isDecisive ? "decisive" : "" };
    };
    const line = ([at, id, level, target, text]) => ({ at, id, text: `${level} ${target}: ${text}`, kind: "log" });
    const decisive = focus && !focus.event && { at: focus.at, id: 0, text: focus.text, notable: true, kind: "decisive" };
    return [
      ...(recording.event_log ? [] : this.derivedEntries()),
      ...recording.events.map(event),
      ...(recording.event_log ? this.printedEntries() : []),
      ...recording.logs.map(line),
      ...(decisive ? [decisive] : []),
    ].sort((one, other) => one.at - other.at);
  }

  // Returns the lines of a simulated run's event log. A summary stands for some of the recording's events.
  printedEntries() {
    const decisive = this.focus?.event;
    const isDecisive = ({ at, id, text, partitions }) =>
      id === decisive?.node && text === decisive.text && Math.abs(at - decisive.at) <= 1 && partitions.length <= 1;
    const entry = ([at, id, kind, partitions, text, fullText, subject]) => {
      const partition = partitions[0];
      const isSummary = kind === "event";
      return { at, id, subject, kind, partition, partitions, text, fullText, notable: true, isSummary };
    };
    return this.recording.event_log.map(entry).filter((it) => !isDecisive(it));
  }

  // Returns an event log for a recording that has none.
  derivedEntries() {
    const { recording } = this;
    const notable = (at, id, text, more) => ({ at, id, text, notable: true, ...more });
    const states = (partition) =>
      recording.statesOf(partition).map((state) => notable(state.from, 0, state.text, { partition }));
    const faults = (fault) => [
      notable(fault.from, 0, `fault: ${fault.label}`, { kind: "fault" }),
      ...(fault.to < recording.end ? [notable(fault.to, 0, `fault ends: ${fault.label}`, { kind: "fault" })] : []),
    ];
    return [
      ...recording.faults.flatMap(faults),
      ...recording.processes.map(([at, id, state]) => notable(at, id, state.replace("-", " "), { state })),
      ...recording.partitions.flatMap(states),
    ];
  }

  matches({ id, partition, partitions = [partition] }) {
    return (id === 0 || this.hosts.has(id)) && (!partition || !this.partition || partitions.includes(this.partition));
  }

  // Lists all entries around the selected time, or else the notable ones around the decisive event.
  renderLog() {
    const isListed = (entry) => (this.selected === null ? entry.notable : !entry.isSummary);
    const entries = this.entries.filter((entry) => this.matches(entry) && isListed(entry));
    const decisive = this.selected === null ? entries.findIndex((entry) => entry.kind === "decisive") : -1;
    const middle = decisive >= 0 ? decisive : lowerBound(entries, this.selected ?? 0, (entry) => entry.at);
    const first = Math.max(0, middle - Timeline.LOG_ROWS / 2);
    const rows = entries.slice(first, first + Timeline.LOG_ROWS).map((entry) => {
      const { at, id, subject = this.recording.nameOf(id), partition, text, fullText, kind } = entry;
      const shown = partition && !this.partition ? (fullText ?? `${partition}: ${text}`) : text;
      const cells = [Plot.formatTime(at, 3).replace(/ s$/, ""), subject, shown];
      const row = element("tr", kind, ...cells.map((cell) => element("td", "", cell)));
      row.onclick = () => this.select(at, row);
      return row;
    });
    const current = rows[Math.min(middle - first, rows.length - 1)];
    if (first + rows.length < entries.length) {
      const more = Object.assign(element("td", "", "Click in a lane for later events."), { colSpan: 3 });
      rows.push(element("tr", "log", more));
    }
    this.log.replaceChildren(element("table", "", ...rows));
    if (this.selected !== null) current?.classList.add("selected");
    const above = this.selected === null && !this.focus ? 0 : this.log.clientHeight * 0.6;
    this.log.scrollTop = (current?.offsetTop ?? 0) - above;
  }
}

