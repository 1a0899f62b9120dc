// What the charts share: a canvas with a time axis, labels that never overlap, and tooltips.
// Times are microseconds since the start of the timeline. Recorded text is only ever set as text.

const SECOND = 1e6;
const formatSeconds = (at, decimals = 1) => (at / SECOND).toFixed(decimals) + " s";
const clamp = (value, low, high) => Math.max(low, Math.min(high, value));
const themeColour = (name) => getComputedStyle(document.documentElement).getPropertyValue("--" + name).trim();

// Creates an element. A child is an element or a text.
function element(tag, className, ...children) {
  const created = document.createElement(tag);
  if (className) created.className = className;
  created.append(...children);
  return created;
}

// Returns the index of the first item at or after `at`, in a list that is sorted by time.
function lowerBound(list, at, timeOf = (row) => row[0]) {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (timeOf(list[middle]) < at) low = middle + 1;
    else high = middle;
  }
  return low;
}

// Returns the lowest of 1, 2, 5, 10, 20, ... that is at least `least`.
function roundStep(least) {
  const unit = 10 ** Math.floor(Math.log10(least));
  return [1, 2, 5, 10].map((factor) => factor * unit).find((step) => step >= least);
}

// A run's recording, with the lookups that the charts need.
class Recording {
  static FAULT_WORDS = {
    "kill": "killed", "power-loss": "without power", "node-loss": "lost for good", "pause": "paused",
    "restart": "stopped", "isolate": "isolated", "disk-replaced": "down, data disk lost",
    "client-cut": "cut off from the clients",
  };
  static HELD_MESSAGES = { "hold-requests": "requests", "hold-answers": "answers" };

  constructor(data) {
    Object.assign(this, data);
    this.nodes = this.hosts.filter((host) => host.kind === "node").map((host) => host.id);
    this.names = new Map(this.hosts.map((host) => [host.id, host.name]));
    const isInternal = (name) => name.startsWith("__");
    this.partitions = [...new Set(this.partition_states.map((row) => row[1]))].sort(
      (one, other) => isInternal(one) - isInternal(other) || one.localeCompare(other, "en", { numeric: true }),
    );
    this.faults = this.faults.map((fault) => ({ ...fault, to: fault.to ?? this.end, label: this.describe(fault) }));
  }

  hostOf(id) {
    return this.hosts.find((host) => host.id === id);
  }

  nameOf(id) {
    return this.names.get(id) ?? "cluster";
  }

  colourOf(id) {
    const colours = themeColour("series").split(", ");
    return colours[Math.max(0, this.nodes.indexOf(id)) % colours.length];
  }

  describe({ kind, api, description, nodes }) {
    const ids = nodes.filter((id) => this.nodes.includes(id));
    const held = api && Recording.HELD_MESSAGES[kind];
    const words = held ? `with delayed ${api} ${held}` : Recording.FAULT_WORDS[kind];
    if (!words || !ids.length) return description;
    if (ids.length === 1) return `${this.nameOf(ids[0])} ${words}`;
    const areBrokers = ids.every((id) => this.hostOf(id).is_broker);
    return `${areBrokers ? "brokers" : "nodes"} ${ids.join(", ")} ${words}`;
  }

  // Returns the faults, with those of one kind that start and end together as one.
  mergedFaults() {
    const merged = [];
    const isNear = (one, other) => Math.abs(one - other) < SECOND / 20;
    for (const fault of this.faults) {
      const isSame = (it) => it.kind === fault.kind && isNear(it.from, fault.from) && isNear(it.to, fault.to);
      const same = merged.find(isSame);
      if (same && fault.kind in Recording.FAULT_WORDS) {
        same.nodes = [...same.nodes, ...fault.nodes];
        same.label = this.describe(same);
      } else merged.push({ ...fault });
    }
    return merged;
  }

  // Returns a replica's [time, id, high watermark, log end offset] over time.
  offsetsOf(partition, id) {
    return (this.watermarks[partition] ?? []).filter((sample) => sample[1] === id);
  }

  // Returns the periods in which a partition's leader and ISR stay the same.
  statesOf(partition) {
    const rows = this.partition_states.filter((row) => row[1] === partition);
    return rows.map(([from, , leader, epoch, isr], index) => {
      const who = leader === null ? "no leader" : `${this.nameOf(leader)} leads`;
      const text = `${who}, leader epoch ${epoch}, ISR ${isr.join(",") || "empty"}`;
      return { from, to: rows[index + 1]?.[0] ?? this.end, leader, who, isr, text };
    });
  }
}

// A canvas that shows the times from `view.from` to `view.to` between the pixels `left` and `right`.
class Plot {
  // The text of a time, and the distance between two on the axis. A page with a wall clock replaces both.
  static formatTime = formatSeconds;
  static timeStep = roundStep;

  constructor(parent, draw) {
    this.canvas = Object.assign(element("canvas"), { role: "img", ariaLabel: "A chart over time" });
    this.context = this.canvas.getContext("2d");
    this.parent = parent;
    this.hints = [];
    const tooltip = element("div", "tooltip");
    tooltip.hidden = true;
    this.selected = null;
    this.cursor = Object.assign(element("div", "cursor"), { hidden: true });
    parent.classList.add("plot");
    parent.append(this.canvas, this.cursor, tooltip);
    this.canvas.addEventListener("pointermove", (event) => {
      const hint = event.buttons ? null : this.hintAt(event.offsetX, event.offsetY);
      tooltip.hidden = !hint;
      if (!hint) return;
      tooltip.textContent = typeof hint.text === "function" ? hint.text(this.timeAt(event.offsetX)) : hint.text;
      tooltip.style.left = Math.max(0, Math.min(event.clientX + 14, innerWidth - 440)) + "px";
      tooltip.style.top = event.clientY + 16 + "px";
    });
    this.canvas.addEventListener("pointerleave", () => (tooltip.hidden = true));
    addEventListener("resize", draw);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
  }

  // Sets the axis, which is enough to measure. `clear` then sets the height.
  layOut(view, left, rightMargin) {
    Object.assign(this, { view, left, width: this.parent.clientWidth, labels: [], hints: [] });
    this.right = this.width - rightMargin;
    const names = ["card", "text", "muted", "border", "grid", "good", "bad", "fault", "fault-fill"];
    names.push("acknowledged", "consumed");
    this.colours = Object.fromEntries(names.map((name) => [name, themeColour(name)]));
    this.fontFamily = getComputedStyle(this.parent).fontFamily;
  }

  clear(height) {
    this.height = height;
    Object.assign(this.canvas, { width: this.width * devicePixelRatio, height: height * devicePixelRatio });
    Object.assign(this.canvas.style, { width: this.width + "px", height: height + "px" });
    this.context.scale(devicePixelRatio, devicePixelRatio);
    this.mark(this.selected);
  }

  // Shows a line at the selected time, or none for null.
  mark(at) {
    this.selected = at;
    this.cursor.hidden = at === null || at < this.view.from || at > this.view.to;
    if (!this.cursor.hidden) this.cursor.style.left = `${this.x(at)}px`;
  }

  // Calls `select` with a time when the user moves the selected one with the keyboard. Shift makes a step longer.
  selectByKeys(select) {
    Object.assign(this.canvas, { tabIndex: 0, ariaKeyShortcuts: "ArrowLeft ArrowRight Home End Enter" });
    this.canvas.addEventListener("keydown", (event) => {
      const { from, to } = this.view;
      const at = clamp(this.selected ?? (from + to) / 2, from, to);
      const step = (to - from) / (event.shiftKey ? 10 : 100);
      const target = { ArrowLeft: at - step, ArrowRight: at + step, Home: from, End: to, Enter: at }[event.key];
      if (target === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      select(target);
    });
  }

  // Returns the time under the pointer, or the nearest one in the view.
  timeOf({ offsetX }) {
    return this.timeAt(clamp(offsetX, this.left, this.right));
  }

  x(at) {
    return this.left + ((at - this.view.from) / (this.view.to - this.view.from)) * (this.right - this.left);
  }

  timeAt(x) {
    return this.view.from + ((x - this.left) / (this.right - this.left)) * (this.view.to - this.view.from);
  }

  // Returns the pixels of the visible part of a period, or null.
  span({ from, to }) {
    if (to < this.view.from || from > this.view.to) return null;
    const left = Math.max(this.x(from), this.left);
    return { left, width: Math.max(1.5, Math.min(this.x(to), this.right) - left) };
  }

  paint(colour, alpha, action) {
    const context = this.context;
    context.save();
    Object.assign(context, { fillStyle: colour, strokeStyle: colour, globalAlpha: alpha, lineJoin: "round" });
    context.beginPath();
    action(context);
    context.restore();
  }

  box({ left, width }, top, height, colour, alpha = 1, radius = 0) {
    this.paint(colour, alpha, (context) => {
      context.roundRect(left, top, width, height, radius);
      context.fill();
    });
  }

  line(points, colour, { width = 1, dash = [], alpha = 1 } = {}) {
    this.paint(colour, alpha, (context) => {
      context.lineWidth = width;
      context.setLineDash(dash);
      points.forEach(([x, y]) => context.lineTo(x, y));
      context.stroke();
    });
  }

  area(points, colour, alpha) {
    this.paint(colour, alpha, (context) => {
      points.forEach(([x, y]) => context.lineTo(x, y));
      context.fill();
    });
  }

  dot(x, y, radius, colour) {
    this.box({ left: x - radius, width: 2 * radius }, y - radius, 2 * radius, colour, 1, radius);
  }

  measure(text, { size = 12, weight = 400 } = {}) {
    this.context.font = `${weight} ${size}px ${this.fontFamily}`;
    return this.context.measureText(text).width;
  }

  // Shortens a text to a width. Returns "" if too little of it would be left.
  fit(text, width, style) {
    if (this.measure(text, style) <= width) return text;
    let end = Math.min(text.length, 200);
    while (end > 10 && this.measure(text.slice(0, end) + "…", style) > width) end--;
    return end > 10 ? text.slice(0, end).trimEnd() + "…" : "";
  }

  // Draws a text that is centred on `y`, unless it would leave the canvas or touch an earlier one. Returns whether it
  // did. With `fill`, the text is on a rounded box of that colour.
  label(text, x, y, style = {}) {
    const { colour = this.colours.text, align = "left", size = 12, fill } = style;
    const [padX, padY] = fill ? [8, 5] : [0, 1];
    const [width, height] = [this.measure(text, style) + 2 * padX, size + 2 * padY];
    const [left, top] = [x - width * { left: 0, center: 0.5, right: 1 }[align], y - height / 2];
    const touches = (it) =>
      left < it.right + 6 && it.left < left + width + 6 && top < it.bottom && it.top < top + height;
    if (!text || left < 0 || left + width > this.width || this.labels.some(touches)) return false;
    this.labels.push({ left, top, right: left + width, bottom: top + height });
    if (fill) this.box({ left, width }, top, height, fill, 1, 5);
    this.paint(colour, 1, (context) => {
      context.textBaseline = "middle";
      context.fillText(text, left + padX, y + 0.5);
    });
    return true;
  }

  // Labels a time on whichever side has more room, on a box of this colour.
  flag(text, at, y, fill) {
    const x = this.x(at);
    const style = { colour: this.colours.card, fill, weight: 600, size: 13 };
    const fitsRight = this.measure(text, style) + 16 <= this.width - x || this.width - x > x - this.left;
    const room = (fitsRight ? this.width - x : x - this.left) - 18;
    const align = fitsRight ? "left" : "right";
    this.label(this.fit(text, room, style), x + (fitsRight ? -1 : 1), y, { ...style, align });
  }

  // Draws vertical grid lines, with their times at `labelY`.
  timeAxis(top, bottom, labelY) {
    const { from, to } = this.view;
    const step = Plot.timeStep((to - from) / Math.max(2, (this.right - this.left) / 90));
    const decimals = clamp(Math.ceil(-Math.log10(step / SECOND) - 1e-9), 0, 6);
    for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
      const x = Math.round(this.x(at)) + 0.5;
      this.line([[x, top], [x, bottom]], this.colours.grid);
      this.label(Plot.formatTime(at, decimals), x, labelY, { colour: this.colours.muted, align: "center" });
    }
  }

  // Draws a partition's leader and ISR over time, as a bar.
  leaderBar(recording, partition, top) {
    for (const state of recording.statesOf(partition)) {
      const span = this.span(state);
      if (!span) continue;
      const colour = state.leader === null ? this.colours.bad : recording.colourOf(state.leader);
      this.box({ left: span.left, width: Math.max(1, span.width - 1) }, top, 22, colour, 0.2, 3);
      const texts = [`${state.who}, in sync: ${state.isr.join(", ") || "none"}`, state.who];
      const text = texts.find((text) => this.measure(text) + 12 < span.width);
      if (text) this.label(text, span.left + 6, top + 11);
      this.hint(span, top, 22, state.from, `${partition}: ${state.text}`);
    }
  }

  // Adds a tooltip for a box. A later one covers an earlier one. `text` may be a function of the pointer's time.
  hint({ left, width }, top, height, at, text) {
    const contains = (x, y) => x >= left && x <= left + width && y >= top && y <= top + height;
    this.hints.push({ contains, at, text: typeof text === "function" ? text : `${Plot.formatTime(at, 3)}: ${text}` });
  }

  hintAt(x, y) {
    return this.hints.findLast((hint) => hint.contains(x, y));
  }
}

