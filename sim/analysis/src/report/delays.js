// The charts of latency and lag, with the time axis and the faults of the chart of the records.

class DelayChart {
  static HEIGHT = 190;

  // Each of `series` is a name, a colour, and a list of [time, value] in order of time.
  constructor(parent, { view, faults }, series) {
    parent.parentElement.hidden = false;
    Object.assign(this, { view, faults, series: series.filter(([, , points]) => points.length) });
    this.plot = new Plot(parent, () => this.draw());
    this.plot.canvas.ariaLabel = this.series.map(([name, , all]) => `${name}: ${this.peak(all)}`).join(", ");
    this.draw();
  }

  static most = (points) => points.reduce((most, [, value]) => Math.max(most, value), 0);

  peak(points) {
    return `up to ${this.format(DelayChart.most(points))}`;
  }

  // Returns the points of the column of pixels at `x`.
  column(points, x, width = 1) {
    return points.slice(lowerBound(points, this.plot.timeAt(x)), lowerBound(points, this.plot.timeAt(x + width)));
  }

  draw() {
    const { plot, series } = this;
    plot.layOut(this.view, 76, 160);
    plot.clear(DelayChart.HEIGHT);
    const [top, bottom] = [10, plot.height - 24];
    const { ticks, share } = this.scale(Math.max(...series.map(([, , points]) => DelayChart.most(points))));
    const y = (value) => bottom - share(value) * (bottom - top);
    plot.timeAxis(top, bottom, bottom + 13);
    for (const tick of ticks) {
      const level = Math.round(y(tick)) + 0.5;
      plot.line([[plot.left, level], [plot.right, level]], plot.colours[tick === ticks[0] ? "border" : "grid"]);
      plot.label(this.format(tick), plot.left - 16, level, { colour: plot.colours.muted, align: "right" });
    }
    for (const span of this.faults.map((fault) => plot.span(fault)).filter(Boolean)) {
      plot.box(span, top, bottom - top, plot.colours["fault-fill"], this.faults.length > 6 ? 0.04 : 0.11);
    }
    series.forEach(([name, colour, points], row) => {
      this.drawSeries(points, plot.colours[colour], y);
      plot.label(name, plot.right + 8, top + 8 + row * 40, { colour: plot.colours[colour], weight: 600 });
      plot.label(this.peak(points), plot.right + 8, top + 24 + row * 40, { colour: plot.colours.muted });
    });
    plot.hint({ left: plot.left, width: plot.right - plot.left }, top, bottom - top, 0, (at) => {
      const values = series.map(([name, , points]) => `${name} ${this.format(this.valueAt(points, plot.x(at)))}`);
      return `${formatSeconds(at)}: ${values.join(", ")}`;
    });
  }

  // Returns the largest value in the column at `x`, or else the last one before it.
  valueAt(points, x) {
    const own = this.column(points, x);
    return own.length ? DelayChart.most(own) : (points[lowerBound(points, this.plot.timeAt(x)) - 1]?.[1] ?? 0);
  }
}

class LatencyChart extends DelayChart {
  format(micros) {
    return micros < SECOND ? `${Math.floor(micros / 1000)} ms` : formatSeconds(micros, micros % SECOND ? 1 : 0);
  }

  scale(most) {
    const decades = Math.max(1, Math.ceil(Math.log10(most / 1000)));
    const ticks = Array.from({ length: decades + 1 }, (_, decade) => 1000 * 10 ** decade);
    return { ticks, share: (micros) => Math.log10(Math.max(1, micros / 1000)) / decades };
  }

  // Dots, because a line would also cover the times at which no record was acknowledged.
  drawSeries(points, colour, y) {
    for (let x = this.plot.left; x < this.plot.right; x += 2) {
      const own = this.column(points, x, 2);
      if (own.length) this.plot.dot(x + 1, y(DelayChart.most(own)), 1.5, colour);
    }
  }
}

class LagChart extends DelayChart {
  format(records) {
    return String(records);
  }

  scale(most) {
    const step = roundStep(Math.max(most, 4) / 4);
    const ticks = Array.from({ length: Math.ceil(most / step) + 1 }, (_, index) => index * step);
    return { ticks, share: (records) => records / ticks.at(-1) };
  }

  drawSeries(points, colour, y) {
    const { plot } = this;
    const curve = [];
    for (let x = plot.left; x <= plot.right; x++) curve.push([x, y(this.valueAt(points, x))]);
    plot.area([[plot.left, y(0)], ...curve, [plot.right, y(0)]], colour, 0.15);
    plot.line(curve, colour, { width: 1.5 });
  }
}
