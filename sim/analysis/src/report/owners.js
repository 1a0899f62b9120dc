// The picture of a group: a row for each partition, coloured by its owner over time, under the group's rebalances.

// The owners and the rebalances of one group.
class GroupHistory {
  static GAPS = {
    unassigned: () => "the group has not assigned it yet",
    revoked: (client) => `${client} has given it up`,
    lost: (client) => `${client} has lost it`,
    ended: (client) => `${client} has crashed or failed`,
    paused: (client) => `${client} is paused`,
  };

  constructor({ name, partitions, rebalances }) {
    this.name = name;
    const toPeriod = ([from, to, state, client, identity]) => ({ from, to, state, client, identity });
    this.rows = partitions.map((row) => ({ ...row, periods: row.periods.map(toPeriod) }));
    const periods = this.rows.flatMap((row) => row.periods);
    this.changes = periods.length - this.rows.length;
    this.end = periods.reduce((end, period) => Math.max(end, period.to), 0);

    // Static members with one instance id are one owner, and so share a colour.
    this.owners = new Map();
    const byName = (one, other) => one.client.localeCompare(other.client, "en", { numeric: true });
    for (const { identity, client } of periods.filter((period) => period.client).sort(byName)) {
      if (!this.owners.has(identity)) this.owners.set(identity, { index: this.owners.size, clients: new Set() });
      this.owners.get(identity).clients.add(client);
    }

    // The group forms before the timeline, and its members leave after the end.
    const isDuring = ({ from, to, completed }) => completed || ((to ?? Infinity) > 0 && from < this.end);
    // They have the numbers that they add to the outcome `rebalances`.
    this.count = 0;
    const numberOf = ({ completed }) => {
      const first = this.count + 1;
      this.count += completed;
      return completed > 1 ? `${first}–${this.count}` : completed ? String(first) : "–";
    };
    this.rebalances = rebalances.filter(isDuring).map((rebalance) => ({
      ...rebalance,
      number: numberOf(rebalance),
      took: rebalance.to === null ? "no end" : GroupHistory.length(rebalance.to - rebalance.from),
      to: rebalance.to ?? this.end,
    }));
  }

  static length = (micros) => (micros < SECOND ? `${Math.round(micros / 1000)} ms` : formatSeconds(micros));

  static describePeriod({ from, to, state, client }) {
    const who = state === "owned" ? `owned by ${client}` : `no owner, because ${GroupHistory.GAPS[state](client)}`;
    return `${formatSeconds(from)} to ${formatSeconds(to)} (${GroupHistory.length(to - from)}): ${who}`;
  }

  static describeRebalance({ reasons: [first, ...later], waited_until }) {
    const more = later.length > 3 ? `; and ${later.length - 3} more times` : "";
    const restarts = later.length ? ` It started again: ${later.slice(0, 3).join("; ")}${more}.` : "";
    const wait = waited_until ? ` It waited until ${waited_until}.` : "";
    return `${first.charAt(0).toUpperCase()}${first.slice(1)}.${restarts}${wait}`;
  }

  // The last colour of the theme is grey. More owners than the others get hues that leave out the red of the gaps.
  colours() {
    const series = themeColour("series").split(", ").slice(0, -1);
    const hue = (index) => `hsl(${35 + ((index * 0.618) % 1) * 280} 55% ${[44, 60, 52][index % 3]}%)`;
    const colour = (index) => (this.owners.size <= series.length ? series[index] : hue(index));
    return new Map([...this.owners].map(([identity, { index }]) => [identity, colour(index)]));
  }
}

class OwnersChart {
  static BAR_ROW = 22;
  static BAR_ROWS_MAX = 4;
  static COUNT_HEIGHT = 44;
  static ROW_HEIGHT_MAX = 22;
  static ROWS_HEIGHT_MAX = 520;
  static LEGEND_MAX = 16;

  // It starts with the time axis and the faults of the chart of the records, and with the most eventful group.
  constructor(parent, { view, faults }, groups, selectTime) {
    parent.parentElement.hidden = false;
    this.selectTime = selectTime;
    Object.assign(this, { faults, wholeView: view, view, groups: groups.map((group) => new GroupHistory(group)) });
    this.toolbar = element("div", "toolbar");
    this.list = element("div", "rebalances");
    const chart = element("div");
    parent.append(this.toolbar, chart, this.list);
    this.plot = new Plot(chart, () => this.draw());
    this.listen(this.plot.canvas);
    this.show(this.groups.reduce((most, group) => (group.changes > most.changes ? group : most)));
  }

  show(group) {
    Object.assign(this, { group, rows: group.rows });
    const counts = `${group.rows.length} partitions and ${group.count} rebalances`;
    this.plot.canvas.ariaLabel = `The owners of group ${group.name}: ${counts}`;
    this.renderToolbar();
    this.renderList();
    this.draw();
  }

  zoom(view) {
    this.view = view;
    this.zoomOut.hidden = view === this.wholeView;
    this.draw();
  }

  // ---- Controls ----

  renderToolbar() {
    const { group, groups } = this;
    const select = (ariaLabel, texts, selectedIndex, choose) => {
      const created = element("select", "", ...texts.map((text) => new Option(text)));
      return Object.assign(created, { ariaLabel, selectedIndex, onchange: () => choose(created.selectedIndex) });
    };
    const names = groups.map(({ name, count }) => `Group ${name}: ${count} rebalance${count === 1 ? "" : "s"}`);
    const ofGroup = select("Group", names, groups.indexOf(group), (index) => this.show(groups[index]));
    const topics = [...new Set(group.rows.map((row) => row.topic))];
    const ofTopic = select("Topic", ["All topics", ...topics], 0, (index) => {
      this.rows = group.rows.filter((row) => !index || row.topic === topics[index - 1]);
      this.draw();
    });
    this.zoomOut = Object.assign(element("button", "", "Zoom out"), { onclick: () => this.zoom(this.wholeView) });
    this.zoomOut.hidden = this.view === this.wholeView;
    this.legend = element("span", "legend");
    const title = groups.length > 1 ? ofGroup : element("strong", "", names[0]);
    this.toolbar.replaceChildren(title, ...(topics.length > 1 ? [ofTopic] : []), this.zoomOut, this.legend);
  }

  renderLegend(colours) {
    const entry = (text, shape, colour) => {
      const swatch = element("i", shape);
      swatch.style.background = colour;
      return element("span", "", swatch, text);
    };
    const { owners } = this.group;
    const ofOwner = ([identity, { clients }]) => entry([...clients].join(" = "), "owner", colours.get(identity));
    const entries = owners.size > OwnersChart.LEGEND_MAX ? [`${owners.size} consumers`] : [...owners].map(ofOwner);
    this.legend.replaceChildren(...entries, entry("no owner", "area", "var(--bad)"));
  }

  renderList() {
    const { rebalances } = this.group;
    const cells = (tag, texts) => texts.map((text) => element(tag, "", text));
    const row = (rebalance) => {
      const { number, from, to, took } = rebalance;
      const texts = [number, formatSeconds(from), took, GroupHistory.describeRebalance(rebalance)];
      const margin = Math.max(to - from, SECOND);
      const onclick = () => {
        this.zoom({ from: from - margin, to: to + margin });
        this.selectTime(from);
      };
      const onkeydown = ({ key }) => key === "Enter" && onclick();
      return Object.assign(element("tr", "", ...cells("td", texts)), { onclick, onkeydown, tabIndex: 0 });
    };
    const heading = element("tr", "", ...cells("th", ["REBALANCE", "STARTED", "TOOK", "REASON"]));
    this.list.replaceChildren(...(rebalances.length ? [element("table", "", heading, ...rebalances.map(row))] : []));
    if (rebalances.some(({ completed }) => completed !== 1)) {
      const note =
        "A rebalance counts each time that members of the running group get the assignments of a new generation. " +
        "One with a dash gave them none, and one with a range gave them several.";
      this.list.prepend(element("p", "muted", note));
    }
  }

  // A drag selects the times to zoom to, and a click the time of the state.
  listen(canvas) {
    const { plot } = this;
    const xOf = (event) => clamp(event.offsetX, plot.left, plot.right);
    let start = null;
    canvas.addEventListener("pointerdown", (event) => {
      start = xOf(event);
      canvas.setPointerCapture(event.pointerId);
    });
    canvas.addEventListener("pointermove", (event) => {
      if (start === null) return;
      this.draw();
      const span = { left: Math.min(start, xOf(event)), width: Math.abs(xOf(event) - start) };
      plot.box(span, 0, plot.height, plot.colours.text, 0.15);
    });
    canvas.addEventListener("pointerup", (event) => {
      if (start === null) return;
      const [left, right] = [Math.min(start, xOf(event)), Math.max(start, xOf(event))];
      start = null;
      const view = { from: plot.timeAt(left), to: plot.timeAt(right) };
      this.zoom(right - left > 4 && view.to - view.from > 100 ? view : this.view);
      if (right - left <= 4) this.selectTime(view.from);
    });
    canvas.addEventListener("pointercancel", () => {
      start = null;
      this.draw();
    });
  }

  // ---- Drawing ----

  draw() {
    const { plot, group, rows } = this;
    plot.layOut(this.view, 76, 160);
    const nameWidth = rows.reduce((most, row) => Math.max(most, plot.measure(row.name, { size: 11 })), 0);
    plot.left = clamp(nameWidth + 12, 76, plot.width / 4);

    const faults = this.stacked(this.faults, (fault) => fault.label, 1);
    // The list below has the whole reason.
    const details = / \(client reason: .*| with a changed .*/;
    const reason = ({ number, reasons }) => `${number}  ${reasons[0].replace(details, "")}`;
    const rebalances = this.stacked(group.rebalances, reason, OwnersChart.BAR_ROWS_MAX);
    const rebalancesTop = faults.length ? OwnersChart.BAR_ROW + 2 : 0;
    const barRows = rebalances.reduce((most, bar) => Math.max(most, bar.row + 1), 1);
    const top = rebalancesTop + barRows * OwnersChart.BAR_ROW + 6;
    const rowHeight = Math.min(OwnersChart.ROW_HEIGHT_MAX, OwnersChart.ROWS_HEIGHT_MAX / rows.length);
    const countTop = Math.round(top + rows.length * rowHeight) + 10;
    const bottom = countTop + OwnersChart.COUNT_HEIGHT;
    plot.clear(bottom + 24);

    const colours = group.colours();
    this.renderLegend(colours);
    plot.timeAxis(top, bottom, bottom + 13);
    if (faults.length) this.caption("faults", 10);
    this.caption(group.rebalances.length ? "rebalances" : "no rebalance", rebalancesTop + 10);
    faults.forEach((bar) => this.drawFault(bar));
    const topOf = (bar) => rebalancesTop + bar.row * OwnersChart.BAR_ROW;
    rebalances.forEach((bar) => this.drawBand(bar.span, topOf(bar), bottom));
    rebalances.forEach((bar) => this.drawReason(bar, topOf(bar)));
    rows.forEach((row, index) => this.drawRow(row, top + index * rowHeight, rowHeight, colours));
    this.drawCount(countTop, bottom);
  }

  caption(text, y, colour = this.plot.colours.muted) {
    this.plot.label(text, this.plot.right + 8, y, { colour });
  }

  // Puts each visible period into the first row that has room for its bar and its label. If none has, it goes into the
  // row that is free first, whose previous label then shrinks.
  stacked(periods, textOf, rowsMax) {
    const { plot } = this;
    const lasts = [];
    return periods.flatMap((period) => {
      const span = plot.span(period);
      if (!span) return [];
      const text = textOf(period);
      const end = span.left + Math.max(span.width, plot.measure(text) + 16);
      let row = lasts.findIndex((last) => last.end <= span.left);
      if (row < 0 && lasts.length < rowsMax) row = lasts.length;
      const starts = lasts.map((last) => last.span.left);
      if (row < 0) row = starts.indexOf(Math.min(...starts));
      if (lasts[row]) lasts[row].room = span.left - lasts[row].span.left - 12;
      lasts[row] = { period, span, text, row, end, room: plot.right - span.left - 6 };
      return [lasts[row]];
    });
  }

  drawFault({ period: { label, from, to }, span, text, room }) {
    const { plot } = this;
    plot.box(span, 0, 20, plot.colours["fault-fill"], 0.3, 3);
    plot.label(plot.fit(text, room), span.left + 5, 10, { colour: plot.colours.fault });
    plot.hint(span, 0, 20, from, () => `${label}, ${formatSeconds(from)} to ${formatSeconds(to)}`);
  }

  drawBand(span, top, bottom) {
    const { plot } = this;
    plot.box(span, top, bottom - top, plot.colours.text, 0.08);
    plot.box({ left: span.left, width: 1 }, top, bottom - top, plot.colours.muted, 0.8);
  }

  // The label covers the bands of other rebalances that cross it.
  drawReason({ period, span, text, room }, top) {
    const { plot } = this;
    const { number, from, took } = period;
    const shown = plot.fit(text, room) || plot.fit(number, room);
    const area = { left: span.left, width: Math.max(span.width, plot.measure(shown) + 8) };
    plot.box(area, top, 20, plot.colours.card);
    plot.box(span, top, 20, plot.colours.text, 0.2);
    plot.box({ left: span.left, width: 1 }, top, 20, plot.colours.muted);
    plot.label(shown, span.left + 5, top + 10);
    plot.hint(area, top, 20, from, `rebalance ${period.completed ? number : "that does not count"} (${took}). ${GroupHistory.describeRebalance(period)}`);
  }

  drawRow({ name, periods }, top, rowHeight, colours) {
    const { plot } = this;
    const height = rowHeight > 5 ? rowHeight - (rowHeight > 12 ? 2 : 1) : rowHeight;
    const middle = top + height / 2;
    const style = { colour: plot.colours.muted, size: 11, align: "right" };
    plot.label(plot.fit(name, plot.left - 10, style), plot.left - 8, middle, style);

    const visible = periods.map((period) => ({ ...period, span: plot.span(period) })).filter(({ span }) => span);
    const isOwned = ({ state }) => state === "owned";
    for (const { span, client, identity } of visible.filter(isOwned)) {
      plot.box(span, top, height, colours.get(identity));
      if (height >= 14 && plot.measure(client, style) + 12 < span.width) {
        plot.label(client, span.left + 6, middle, { colour: plot.colours.card, size: 11, weight: 500 });
      }
    }
    // The gaps are last, so that one of a few milliseconds stays visible.
    for (const { span } of visible.filter((period) => !isOwned(period))) {
      const isThin = span.width < 4;
      const area = isThin ? { left: span.left - 1, width: 3 } : span;
      plot.box(isThin ? { left: area.left - 1, width: 5 } : area, top, height, plot.colours.card);
      plot.box(area, top, height, plot.colours.bad, isThin ? 1 : 0.22);
      if (!isThin) plot.box(area, middle - Math.min(1, height / 2), Math.min(2, height), plot.colours.bad);
    }

    plot.hint({ left: plot.left, width: plot.right - plot.left }, top, rowHeight, 0, (at) => {
      const isNear = ({ span }) => Math.abs(plot.x(at) - span.left - span.width / 2) <= span.width / 2 + 2;
      const period = visible.find((period) => !isOwned(period) && isNear(period)) ?? visible.find(isNear);
      return period ? `${name}, ${GroupHistory.describePeriod(period)}` : name;
    });
  }

  // Draws how many partitions have no owner, on a scale that ends with all of them.
  drawCount(top, bottom) {
    const { plot, rows } = this;
    const gaps = rows.flatMap((row) => row.periods.filter((period) => period.state !== "owned"));
    const steps = gaps.flatMap(({ from, to }) => [[from, 1], [to, -1]]).sort((one, other) => one[0] - other[0]);
    const levels = [];
    let count = 0;
    steps.forEach(([from, step], index) => {
      count += step;
      const to = steps[index + 1]?.[0] ?? from;
      if (count > 0 && to > from) levels.push({ from, to, count });
    });

    plot.line([[plot.left, bottom + 0.5], [plot.right, bottom + 0.5]], plot.colours.border);
    for (const level of levels) {
      const span = plot.span(level);
      const height = Math.max(1.5, (level.count / rows.length) * (bottom - top));
      if (span) plot.box(span, bottom - height, height, plot.colours.bad);
    }
    const style = { colour: plot.colours.muted, size: 11, align: "right" };
    plot.label(`all ${rows.length}`, plot.left - 8, top + 4, style);
    plot.label("0", plot.left - 8, bottom - 4, style);
    const most = levels.reduce((most, level) => Math.max(most, level.count), 0);
    plot.label("without owner", plot.right + 8, top + 12, { colour: plot.colours.bad, weight: 600 });
    this.caption(most ? `up to ${most} at once` : "none", top + 28);
    plot.hint({ left: plot.left, width: plot.right - plot.left }, top, bottom - top, 0, (at) => {
      const level = levels.find(({ from, to }) => from <= at && at < to);
      return `${formatSeconds(at)}: ${level?.count ?? 0} of ${rows.length} partitions have no owner`;
    });
  }
}
