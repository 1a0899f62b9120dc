// The chart of the first screen: acknowledged, consumed and lost records over time, under the faults. Below
// it, each other outcome that counts records has a row that marks when those were acknowledged.

class RecordsChart {
  static FAULT_ROW = 24;
  static FAULT_ROWS_MAX = 4;
  static MARK_ROW = 20;

  // Each series is a list of [time, the number of records until then].
  // `focus` is the decisive event, if there is one: { partition, at, text, isBad }.
  constructor(parent, recording, records, affected, focus) {
    this.marks = Object.entries(affected).filter(([name, times]) => name !== "lost" && times.length);
    Object.assign(this, { recording, records, focus, faults: recording.mergedFaults() });
    const last = Math.max(records.acknowledged.at(-1)?.[0] ?? 0, records.consumed.at(-1)?.[0] ?? 0, focus?.at ?? 0);
    const end = Math.max(last, ...this.faults.map((fault) => fault.to)) || recording.end;
    const from = Math.min(end, focus?.at ?? end) > 0 ? 0 : recording.start;
    this.view = { from, to: Math.max(end + (end - from) * 0.01, from + SECOND / 10) };
    this.plot = new Plot(parent, () => this.draw());
    this.plot.canvas.role = "img";
    this.plot.canvas.ariaLabel = this.countsAt(Infinity);
    this.draw();
  }

  count(series, at) {
    return this.records[series][lowerBound(this.records[series], at + 1) - 1]?.[1] ?? 0;
  }

  countsAt(at) {
    return ["acknowledged", "consumed", "lost"].map((series) => `${this.count(series, at)} ${series}`).join(", ");
  }

  draw() {
    const { plot, recording, focus } = this;
    plot.layOut(this.view, 76, 160);
    const bars = this.faultBars();
    // The chart takes what is left of the first screen.
    const room = innerHeight - (plot.parent.getBoundingClientRect().top + scrollY) - 66;
    plot.clear(Math.round(clamp(room, 300, 520)));
    const rows = Math.max(0, ...bars.map((bar) => bar.row + 1));
    const [top, bottom] = [rows * RecordsChart.FAULT_ROW + 6, plot.height - 52 - this.marks.length * RecordsChart.MARK_ROW];
    const most = Math.max(this.count("acknowledged", Infinity), this.count("consumed", Infinity), 4);
    const ceiling = top + (focus ? 38 : 10);
    this.y = (count) => bottom - (count / most) * (bottom - ceiling);
    plot.hint({ left: plot.left, width: plot.right - plot.left }, top, bottom - top, 0, (at) => {
      return `${formatSeconds(at)}: ${this.countsAt(at)}`;
    });
    plot.timeAxis(top, bottom, bottom + 13);
    for (let count = 0, step = roundStep(most / 5); count <= most; count += step) {
      const y = Math.round(this.y(count)) + 0.5;
      plot.line([[plot.left, y], [plot.right, y]], plot.colours[count ? "grid" : "border"]);
      plot.label(String(count), plot.left - 10, y, { colour: plot.colours.muted, align: "right" });
    }
    bars.forEach((bar) => this.drawFault(bar, bottom));
    const partition = focus?.partition ?? recording.partitions[0];
    if (partition) {
      const style = { colour: plot.colours.muted };
      plot.label(plot.fit(partition, plot.width - plot.right - 12, style), plot.right + 10, bottom + 40, style);
      plot.leaderBar(recording, partition, bottom + 29);
    }
    this.drawSeries();
    this.marks.forEach((marks, row) => this.drawMarks(marks, bottom + 56 + row * RecordsChart.MARK_ROW));
    if (focus) {
      const colour = plot.colours[focus.isBad ? "bad" : "text"];
      plot.line([[plot.x(focus.at), top + 4], [plot.x(focus.at), bottom]], colour, { width: 2 });
      plot.flag(`${formatSeconds(focus.at)}: ${focus.text}`, focus.at, top + 14, colour);
    }
    this.labelSeries(bottom);
  }

  // Assigns each fault to the first row that has room for its bar and its label. With too many, the last row has the
  // rest, without labels.
  faultBars() {
    const { plot } = this;
    const ends = [];
    return this.faults.flatMap((fault) => {
      const span = plot.span(fault);
      if (!span) return [];
      const timed = `${fault.label}, ${formatSeconds(fault.from)} to ${formatSeconds(fault.to)}`;
      const width = (text) => plot.measure(text, { weight: 600 }) + 16;
      const text = width(timed) < span.width ? timed : fault.label;
      const labelLeft = Math.max(0, Math.min(span.left, plot.width - width(text)));
      let row = ends.findIndex((end) => end <= labelLeft);
      if (row < 0) row = ends.length;
      if (row >= RecordsChart.FAULT_ROWS_MAX) return [{ fault, span, timed, row: RecordsChart.FAULT_ROWS_MAX }];
      ends[row] = Math.max(span.left + span.width, labelLeft + width(text));
      return [{ fault, span, timed, row, text, labelLeft }];
    });
  }

  drawFault({ fault, span, timed, row, text, labelLeft }, bottom) {
    const { plot } = this;
    const top = row * RecordsChart.FAULT_ROW;
    plot.box(span, top, bottom - top, plot.colours["fault-fill"], this.faults.length > 6 ? 0.04 : 0.11);
    plot.box(span, top, 21, plot.colours["fault-fill"], 0.3, 3);
    if (text) plot.label(text, labelLeft + 8, top + 10.5, { colour: plot.colours.fault, weight: 600 });
    plot.hint(span, top, 21, fault.from, () => timed);
  }

  drawSeries() {
    const { plot } = this;
    const end = Math.min(plot.right, plot.x(this.recording.end) + 1);
    const curve = (countAt) => {
      const points = [];
      for (let x = plot.left; x <= end; x++) points.push([x, this.y(countAt(plot.timeAt(x)))]);
      return points;
    };
    const acknowledged = curve((at) => this.count("acknowledged", at));
    if (this.records.lost.length) {
      const kept = curve((at) => this.count("acknowledged", at) - this.count("lost", at));
      plot.area([...acknowledged, ...kept.reverse()], plot.colours.bad, 0.4);
      // A few records are too thin an area to see, so each also has a mark on the axis.
      for (const x of new Set(this.records.lost.map(([at]) => Math.round(plot.x(Math.max(at, this.view.from)))))) {
        plot.box({ left: x - 1, width: 2 }, this.y(0) - 6, 6, plot.colours.bad);
      }
    }
    plot.line(acknowledged, plot.colours.acknowledged, { width: 2.5 });
    if (this.records.consumed.length) {
      plot.line(curve((at) => this.count("consumed", at)), plot.colours.consumed, { width: 2 });
    }
  }

  drawMarks([name, times], top) {
    const { plot } = this;
    for (const x of new Set(times.map(([at]) => Math.round(plot.x(Math.max(at, this.view.from)))))) {
      plot.box({ left: x - 1, width: 2 }, top, 12, plot.colours.bad);
    }
    const style = { colour: plot.colours.bad, weight: 600 };
    plot.label(`${times.at(-1)[1]} ${name.replace("_", " ")}`, plot.right + 10, top + 6, style);
  }

  // Writes each total at the end of its curve, or as near below it as there is room.
  labelSeries(bottom) {
    const { plot } = this;
    const [acknowledged, consumed, lost] = ["acknowledged", "consumed", "lost"].map((it) => this.count(it, Infinity));
    const totals = [
      [`${acknowledged} acknowledged`, "acknowledged", acknowledged],
      lost && [`${lost} lost`, "bad", acknowledged - lost / 2],
      consumed && [`${consumed} consumed`, "consumed", consumed],
      lost && consumed > acknowledged - lost && ["(lost ones too)", "consumed", consumed],
    ];
    for (const [text, colour, count] of totals.filter(Boolean).sort((one, other) => other[2] - one[2])) {
      const style = { colour: plot.colours[colour], weight: 600 };
      let y = this.y(count);
      while (y < bottom + 24 && !plot.label(text, plot.right + 8, y, style)) y += 2;
    }
    if (!lost) return;
    const xOf = (number) => plot.x(this.records.lost.find(([, count]) => count > number)[0]);
    const [first, middle, last] = [0, lost >> 1, lost - 1].map(xOf);
    const text = "acknowledged here, and lost";
    const style = { colour: plot.colours.bad, weight: 600, align: "right" };
    const width = plot.measure(text, style);
    if (last - first < width + 16) return;
    plot.label(text, clamp(middle + width / 2, first + width, last - 8), bottom - 17, style);
  }
}

