// The window into the whole run: any stretch of it, on any lock. The strip above it is complete without this.
(async () => {
  const figure = document.getElementById("whole");
  if (!figure || !window.DecompressionStream) return;
  const run = await unpack(document.getElementById("run-data").content.textContent);
  const box = figure.querySelector(".window"), stage = figure.querySelector(".stage");
  const detail = figure.querySelector(".detail"), strip = figure.querySelector(".strip");
  const form = figure.querySelector("form"), last = Number(strip.dataset.last);
  const canvas = document.createElement("canvas"), frame = document.createElement("i");
  const faults = [...strip.querySelectorAll(".band")].map((b) => ({
    from: Number(b.dataset.a), to: Number(b.dataset.b), name: b.querySelector("title").textContent,
    id: b.dataset.id, events: b.dataset.events.split(" ").map(Number) }));
  const violations = [...strip.querySelectorAll(".harm")].map((mark) => ({
    at: Number(mark.dataset.at), lock: run.locks.indexOf(mark.dataset.lock) }));
  const steps = [...document.querySelectorAll(".steps li")].map((li, n) => ({ at: Number(li.dataset.at), n: n + 1 }));
  const story = { from: Number(figure.dataset.from), to: Number(figure.dataset.to), lock: run.locks.indexOf(figure.dataset.lock) };
  const NONE = 0xffffffff, MANY = 3000, HEAD = 47, MOST_ROWS = 24, MARK_RADIUS = 7;
  const WORDS = ["acquire", "read", "write", "add", "renew", "release", "other"];
  // -1: every lock, one row each; else one lock, a row for each client.
  let view = { ...story }, chosen = -1, shown = [];
  // The event of the chosen operation that a search has asked for.
  let sought = null;
  // What a search has found if that is no operation: its time, its description and its event.
  let found = null;

  box.hidden = false;
  frame.className = "frame";
  strip.append(frame);
  stage.append(canvas);
  const options = document.getElementById("locks");
  for (const name of run.locks.slice(0, 2000)) options.append(new Option(name));
  form.lock.value = run.locks[story.lock] ?? "";
  form.lock.placeholder = `all ${run.locks.length}`;

  async function unpack(text) {
    const packed = atob(text.trim()), bytes = new Uint8Array(packed.length);
    for (let i = 0; i < bytes.length; i++) bytes[i] = packed.charCodeAt(i);
    const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
    const raw = await new Response(stream).arrayBuffer();
    const length = new DataView(raw).getUint32(0, true);
    const it = JSON.parse(new TextDecoder().decode(new Uint8Array(raw, 4, length)));
    const all = new Uint32Array(raw.slice(4 + length));
    let at = 0;
    const plain = (n) => all.subarray(at, at += n);
    const rising = (n, unit = 1) => {
      const column = new Float64Array(n);
      for (let i = 0, sum = 0; i < n; i++) column[i] = (sum = (sum + all[at + i]) >>> 0) * unit;
      at += n;
      return column;
    };
    const { ops, holds, unit } = it;
    it.op = { start: rising(ops, unit), length: plain(ops), index: rising(ops), answer: plain(ops), hold: plain(ops),
      lock: plain(ops), what: plain(ops) };
    it.hold = { ok: rising(holds, unit), waited: plain(holds), certain: plain(holds), believed: plain(holds), index: rising(holds),
      lock: plain(holds), lane: plain(holds), fence: it.fences.split(",") };
    return it;
  }

  const time = (ns, digits = 3) => `${(ns / 1e9).toFixed(digits)} s`;
  const end = (i) => (run.op.length[i] === NONE ? last : run.op.start[i] + run.op.length[i] * run.unit);
  // An acquire names no grant: it made one.
  const fenceOf = (i) => run.hold.fence[run.op.hold[i] !== NONE ? run.op.hold[i]
    : run.hold.index.indexOf(run.op.index[i] + run.op.answer[i])] ?? "";

  function say(i) {
    const what = run.op.what[i], f = what & 7, answer = (what >> 3) & 3, late = (what >> 5) & 3;
    const fence = fenceOf(i), how = late === 2 ? "accepted too late" : late === 1 ? "rejected: its token is stale"
      : run.op.length[i] === NONE ? "never answered" : ["ok", "refused", "outcome unknown"][answer];
    const index = run.op.index[i], events = run.op.answer[i] === NONE ? `${index}` : `${index} and ${index + run.op.answer[i]}`;
    return `${WORDS[f]} by ${run.lanes[what >> 8]} on ${run.locks[run.op.lock[i]] || "the lock"}${fence && `, fence ${fence}`}: ${how}, `
      + `${time(run.op.start[i], 6)} to ${time(end(i), 6)}, events ${events}`;
  }

  // What lies in the window, by row.
  function gather() {
    const one = view.lock >= 0, rows = new Map();
    const row = (key) => rows.get(key) ?? rows.set(key, { key, ops: [], holds: [] }).get(key);
    const { op, hold } = run;
    for (let i = 0; i < run.holds; i++) {
      if (one && hold.lock[i] !== view.lock) continue;
      const from = hold.ok[i] - hold.waited[i] * run.unit;
      const until = hold.ok[i] + hold.certain[i] * run.unit;
      const to = Math.max(until, hold.ok[i] + hold.believed[i] * run.unit);
      if (from <= view.to && to >= view.from) row(one ? hold.lane[i] : hold.lock[i]).holds.push({ i, from, ok: hold.ok[i], until, to });
    }
    for (let i = 0; i < run.ops && op.start[i] <= view.to; i++) {
      if ((one && op.lock[i] !== view.lock) || (op.length[i] !== NONE && end(i) < view.from)) continue;
      row(one ? op.what[i] >> 8 : op.lock[i]).ops.push(i);
    }
    return [...rows.values()];
  }

  function draw() {
    const width = stage.clientWidth, gutter = width < 600 ? 74 : 130, scale = devicePixelRatio || 1;
    const all = gather(), by = (r) => r.ops.length + r.holds.length;
    const rows = all.length > MOST_ROWS ? all.sort((a, b) => by(b) - by(a)).slice(0, MOST_ROWS) : all;
    rows.sort((a, b) => a.key - b.key);
    const ROW = rows.length > 8 ? 31 : 40, BAR = rows.length > 8 ? 8 : 11;
    const height = HEAD + Math.max(rows.length, 1) * ROW + 6, many = rows.reduce((n, r) => n + r.ops.length, 0) > MANY;
    canvas.width = width * scale;
    canvas.height = height * scale;
    canvas.style.height = `${height}px`;
    const c = canvas.getContext("2d"), style = getComputedStyle(document.documentElement);
    const color = (name) => style.getPropertyValue(`--${name}`).trim();
    c.scale(scale, scale);
    c.font = "12px system-ui, sans-serif";
    const x = (ns) => gutter + ((ns - view.from) / (view.to - view.from)) * (width - gutter - 8);
    const clip = (v) => Math.max(gutter, Math.min(width - 8, v));
    const bar = (from, to, y, h, least = 1) => c.fillRect(clip(x(from)), y, Math.max(clip(x(to)) - clip(x(from)), least), h);
    const inView = faults.filter((f) => f.from <= view.to && f.to >= view.from);
    c.fillStyle = color("band");
    for (const f of inView) bar(f.from, f.to, HEAD - 2, height - HEAD);
    c.fillStyle = color("ink-2");
    nameBands(c, inView.map((f) => ({ left: clip(x(f.from)), right: clip(x(f.to)), name: f.name.replace(/, [^,]*$/, "") })), width);
    ticks(c, x, width, height, gutter, color);
    c.fillStyle = color("c-red");
    for (const at of violationsInView()) {
      c.fillRect(x(at) - 1, HEAD - 2, 2, height);
      c.beginPath();
      c.moveTo(x(at) - 6, HEAD - 4); c.lineTo(x(at) + 6, HEAD - 4); c.lineTo(x(at), HEAD + 4);
      c.fill();
    }
    shown = [];
    rows.forEach((row, n) => {
      const y = HEAD + n * ROW;
      c.fillStyle = color("line");
      c.fillRect(0, y + ROW - 1, width, 1);
      c.fillStyle = color("ink");
      const name = view.lock >= 0 ? run.lanes[row.key] : run.locks[row.key] || "the lock";
      c.fillText(short(c, gutter > 100 ? name : name.replace("worker ", "w").replace(", client ", " c"), gutter - 8), 2, y + 16);
      for (const h of row.holds) {
        c.fillStyle = color("c-blue");
        if (h.ok - h.from > 0) { c.globalAlpha = 0.45; bar(h.from, h.ok, y + 9, 2); c.globalAlpha = 1; }
        if (h.until >= view.from && h.ok <= view.to) bar(h.ok, h.until, y + 4, BAR, many ? 1 : 4);
        c.fillStyle = color("over-line");
        if (h.to > h.until && h.until <= view.to) bar(h.until, h.to, y + 4, BAR);
        const fence = run.hold.fence[h.i], from = clip(x(h.ok)), room = clip(x(h.until)) - from;
        if (fence && BAR > 10 && c.measureText(fence).width + 6 < room) { c.fillStyle = color("on-blue"); c.fillText(fence, from + 3, y + 14); }
      }
      if (many) crowd(c, row, y + ROW - 3, x, gutter, width, color);
      else for (const i of row.ops) mark(c, i, y + ROW - 12, x, clip, color);
    });
    let beside = 0;
    for (const s of steps.filter((s) => s.at >= view.from && s.at <= view.to)) {
      c.fillStyle = color("ink");
      c.globalAlpha = 0.5;
      c.fillRect(x(s.at), HEAD - 4, 1, height);
      c.globalAlpha = 1;
      const left = Math.max(x(s.at) - 3, beside);
      c.fillText(s.n, left, HEAD - 6);
      beside = left + c.measureText(s.n).width + 3;
    }
    frame.style.left = `${(view.from / last) * 100}%`;
    frame.style.width = `${Math.min(Math.max(((view.to - view.from) / last) * 100, 0.4), 100 - (view.from / last) * 100)}%`;
    const ops = all.reduce((n, r) => n + r.ops.length, 0), hidden = all.length - rows.length;
    canvas.setAttribute("aria-label", `${ops} operations`);
    if (chosen >= 0) describe(say(chosen), eventsOf(chosen));
    else if (found) describe(found.text, [found.event]);
    else detail.textContent = `${time(view.from)} to ${time(view.to)}: ${ops.toLocaleString("en")} operations${many ? ", counted; zoom in to see each" : ""}`
        + (hidden ? `. ${hidden} more rows with less in them: choose a lock` : "") + missing();
  }

  // Centres each name over its band. A name that would reach another name, or a band that is apart from
  // its own, is cut to its first word or left out. Narrow bands come first, because they have no room to spare.
  function nameBands(c, bands, width) {
    const meet = (a, b) => a.left < b.right && b.left < a.right, written = [];
    for (const band of bands.toSorted((a, b) => (a.right - a.left) - (b.right - b.left))) {
      const middle = (band.left + band.right) / 2;
      const place = (text) => {
        const half = c.measureText(text).width / 2 + 2;
        return { text, left: middle - half, right: middle + half };
      };
      const fits = (name) => name.right <= width && !written.some((other) => meet(name, other))
        && !bands.some((other) => other !== band && meet(name, other) && !meet(band, other));

      const name = [band.name, band.name.split(" ")[0]].map(place).find(fits);
      if (!name) continue;
      c.fillText(name.text, name.left + 2, 12);
      written.push(name);
    }
  }

  function violationsInView() {
    const isOfLock = (v) => view.lock < 0 || v.lock < 0 || v.lock === view.lock;
    return violations.filter((v) => isOfLock(v) && v.at >= view.from && v.at <= view.to).map((v) => v.at);
  }

  // The events of an operation. The one that was sought comes first, and otherwise the response.
  function eventsOf(i) {
    const invoked = run.op.index[i], response = invoked + run.op.answer[i];
    if (run.op.answer[i] === NONE) return [invoked];
    return sought === invoked ? [invoked, response] : [response, invoked];
  }

  // Describes the selection, with a link to the first of its events that the page's table has. The
  // page cannot hold every event, so for the others it gives a command that prints them.
  function describe(text, events) {
    const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
    const row = (sought === null ? events : [sought]).map((index) => document.getElementById(`e${index}`)).find(Boolean);
    detail.textContent = text;
    if (row) return detail.append(" ", element("a", { href: `#${row.id}`, textContent: "Show the event" }));

    // An event's index is its position in the history, counted from 0.
    const command = `sed -n '${events.map((index) => `${index + 1}p`).join(";")}' history.jsonl`;
    detail.append(". To show the event, run ", element("code", { textContent: command }));
  }

  function deselect() {
    chosen = -1;
    found = sought = null;
  }

  // Zooming keeps the selection in view, or else the violation that the page explains, or the next one.
  function anchor() {
    const selected = chosen >= 0 ? (run.op.start[chosen] + end(chosen)) / 2 : found?.at;
    if (selected >= view.from && selected <= view.to) return selected;
    return violationsInView()[0] ?? (view.from + view.to) / 2;
  }

  // Where there was not room for every operation, the page says so.
  function missing() {
    const whole = !run.kept || run.kept.some(([a, b]) => a <= Math.max(view.from, 0) && b >= Math.min(view.to, last));
    return whole ? "" : ". Not every operation of this stretch is in the page: see history.jsonl";
  }

  function short(c, text, room) {
    while (text.length > 3 && c.measureText(text).width > room) text = `${text.slice(0, -2)}…`;
    return text;
  }

  function ticks(c, x, width, height, gutter, color) {
    const span = view.to - view.from;
    let step = 1000;
    for (let n = 0; span / step > Math.max(2, (width - gutter) / 90); n++) step *= n % 3 === 1 ? 2.5 : 2;
    const digits = Math.max(0, Math.min(6, 9 - Math.floor(Math.log10(step))));
    for (let at = Math.ceil(view.from / step) * step; at <= view.to; at += step) {
      c.fillStyle = color("grid");
      c.fillRect(x(at), HEAD - 2, 1, height);
      c.fillStyle = color("ink-2");
      c.fillText(time(at, digits), Math.min(x(at) + 2, width - 60), 25);
    }
  }

  // So many that they are counted, by pixel.
  function crowd(c, row, y, x, gutter, width, color) {
    const counts = new Uint32Array(width), late = new Uint8Array(width);
    for (const i of row.ops) {
      const at = Math.max(gutter, Math.min(width - 9, Math.round(x(run.op.start[i]))));
      counts[at]++;
      late[at] |= (run.op.what[i] >> 5) & 3;
    }
    const most = counts.reduce((a, b) => Math.max(a, b), 1);
    for (let at = gutter; at < width; at++) {
      if (!counts[at]) continue;
      const h = Math.max(1, (counts[at] / most) * 14);
      c.fillStyle = color(late[at] ? "c-red" : "ink-2");
      c.fillRect(at, y - h, late[at] ? 2 : 1, h);
    }
  }

  function mark(c, i, y, x, clip, color) {
    const what = run.op.what[i], f = what & 7, answer = (what >> 3) & 3, late = (what >> 5) & 3;
    const from = clip(x(run.op.start[i])), to = clip(x(end(i)));
    if (end(i) > view.to && from >= to) return;
    shown.push({ i, x: to, y });
    c.fillStyle = c.strokeStyle = color("ink-2");
    c.lineWidth = 1.5;
    c.fillRect(from, y, Math.max(to - from, 1), 1);
    c.beginPath();
    const cross = () => { c.moveTo(to - 4, y - 4); c.lineTo(to + 4, y + 4); c.moveTo(to + 4, y - 4); c.lineTo(to - 4, y + 4); };
    if (late === 2) {
      c.fillStyle = color("c-red");
      c.moveTo(to, y - 7); c.lineTo(to + 7, y); c.lineTo(to, y + 7); c.lineTo(to - 7, y); c.fill();
    } else if (late === 1 || (answer === 1 && f !== 0)) {
      c.strokeStyle = color("c-red"); c.lineWidth = 2.4; cross(); c.stroke();
    } else if (answer === 1) {
      cross(); c.stroke();
    } else if (answer === 2 || run.op.length[i] === NONE) {
      c.fillStyle = color("c-amber"); c.fillText("?", to - 3, y + 4);
    } else if (f === 2 || f === 3) {
      c.fillStyle = color("c-green"); c.arc(to, y, 4.5, 0, 7); c.fill();
    } else if (f === 1) {
      c.arc(to, y, 2.8, 0, 7); c.stroke();
    } else c.fillRect(to - 0.5, y - 4, 1.5, 9);
    if (i === chosen) { c.beginPath(); c.strokeStyle = color("focus"); c.arc(to, y, 10, 0, 7); c.stroke(); }
  }

  function go(from, to, lock = view.lock) {
    const span = Math.min(Math.max(to - from, 2000), last * 1.02);
    from = Math.max(Math.min(from, last * 1.01 - span), 0);
    view = { from, to: from + span, lock };
    form.lock.value = lock >= 0 ? run.locks[lock] : "";
    requestAnimationFrame(draw);
  }
  const move = (share) => { deselect(); go(view.from + share * (view.to - view.from), view.to + share * (view.to - view.from)); };
  const zoom = (by, at = anchor()) => go(at - (at - view.from) * by, at + (view.to - at) * by);
  const whole = () => { deselect(); go(0, last * 1.01); };
  const center = (at, lock) => { deselect(); const half = (view.to - view.from) / 2; go(at - half, at + half, lock); };

  function choose(i) {
    deselect();
    chosen = i;
    const span = Math.min(view.to - view.from, Math.max(end(i) - run.op.start[i], 2e7) * 4);
    const at = (run.op.start[i] + end(i)) / 2, lock = view.lock < 0 ? -1 : run.op.lock[i];
    go(at - span / 2, at + span / 2, lock);
  }

  function show(at, lock, text, event) {
    center(at, lock);
    found = { at, text, event };
  }

  function showFault(fault, event) {
    const margin = Math.max((fault.to - fault.from) / 4, 1e8);
    go(fault.from - margin, fault.to + margin);
    show((fault.from + fault.to) / 2, view.lock, `Fault ${fault.id}: ${fault.name}`, event);
  }

  function findEvent(event) {
    const { index, answer } = run.op;
    const op = index.findIndex((invoked, i) => invoked === event || (answer[i] !== NONE && invoked + answer[i] === event));
    if (op >= 0) {
      view.lock = run.op.lock[op];
      choose(op);
      sought = event;
      return;
    }

    const fault = faults.find((f) => f.events.includes(event));
    if (fault) return showFault(fault, event);

    const row = document.getElementById(`e${event}`);
    if (!row) {
      detail.textContent = `This page does not have event ${event}. The file history.jsonl has every event.`;
      return;
    }
    const [at, lock] = [Number(row.dataset.at), run.locks.indexOf(row.dataset.lock)];
    const [process, , what] = [...row.cells].slice(2).map((cell) => cell.textContent);
    show(at, lock < 0 ? view.lock : lock, `Event ${event}: ${what} of ${process} at ${time(at, 6)}`, event);
  }

  function find(text) {
    const want = text.toLowerCase().replace(/^w(\d+)$/, "worker $1");
    const event = /^(?:event\s*)?#?(\d+)$/.exec(want.replaceAll(",", ""));
    if (event) return findEvent(Number(event[1]));

    const id = want.replace(/^fault\s*/, "").replace(/^\d+$/, "f$&");
    const fault = faults.find((f) => f.id.toLowerCase() === id);
    if (fault) return showFault(fault, fault.events[0]);

    const lock = run.locks.findIndex((l) => l.toLowerCase() === want);
    if (lock >= 0) { return center((view.from + view.to) / 2, lock); }

    // A name such as `pause` can fit several faults, so each search leads to the next.
    const named = faults.filter((f) => `${f.name.toLowerCase()} `.startsWith(`${want} `));
    const following = named.find((f) => found && (f.from + f.to) / 2 > found.at) ?? named[0];
    if (following) return showFault(following, following.events[0]);

    const mine = (i) => { const name = run.lanes[run.op.what[i] >> 8].toLowerCase(); return name === want || name.startsWith(`${want},`); };
    const after = chosen >= 0 ? chosen + 1 : run.op.start.findIndex((t) => t >= view.from);
    for (let n = 0; n < run.ops; n++) {
      const i = (after + n) % run.ops;
      if (mine(i)) { view.lock = run.op.lock[i]; return choose(i); }
    }
    detail.textContent = `Nothing here is named ${text.slice(0, 60)}.`;
  }

  function next(way) {
    const mine = (i) => view.lock < 0 || run.op.lock[i] === view.lock;
    let i = chosen >= 0 ? chosen + way : run.op.start.findIndex((t) => t >= view.from);
    while (i >= 0 && i < run.ops && !mine(i)) i += way;
    if (i >= 0 && i < run.ops) choose(i);
  }

  form.addEventListener("submit", (e) => { e.preventDefault(); if (form.find.value.trim()) find(form.find.value.trim()); });
  form.find.addEventListener("keydown", (e) => { if (e.key === "Enter") { e.preventDefault(); form.requestSubmit(); } });
  form.lock.addEventListener("change", () => {
    const lock = run.locks.indexOf(form.lock.value);
    deselect();
    go(view.from, view.to, lock);
  });
  form.addEventListener("click", (e) => {
    const { move: by, zoom: how } = e.target.dataset;
    if (by) move(Number(by) / 2);
    if (how === "story") { deselect(); go(story.from, story.to, story.lock); }
    else if (how === "0") whole();
    else if (how) zoom(Number(how));
  });
  stage.addEventListener("keydown", (e) => {
    const keys = { ArrowLeft: () => move(-0.25), ArrowRight: () => move(0.25), PageUp: () => move(-1), PageDown: () => move(1),
      "+": () => zoom(0.5), "=": () => zoom(0.5), "-": () => zoom(2), 0: () => whole(), Home: () => center(0),
      End: () => center(last), Enter: () => next(e.shiftKey ? -1 : 1) };
    if (e.ctrlKey || e.metaKey || e.altKey || !keys[e.key]) return;
    e.preventDefault();
    keys[e.key]();
  });
  strip.addEventListener("pointerdown", (e) => {
    const at = (p) => ((p.clientX - strip.getBoundingClientRect().left) / strip.clientWidth) * last;
    const follow = (p) => { center(at(p)); };
    // A violation may be on another lock than the one in view.
    const distance = (v) => Math.abs(v.at - at(e)) / last * strip.clientWidth;
    const [mark] = violations.filter((v) => distance(v) <= MARK_RADIUS).sort((a, b) => distance(a) - distance(b));
    if (mark) return center(mark.at, mark.lock);

    follow(e);
    strip.setPointerCapture(e.pointerId);
    strip.onpointermove = follow;
    strip.onpointerup = strip.onpointercancel = () => { strip.onpointermove = null; };
  });
  let drag = null;
  stage.addEventListener("pointerdown", (e) => { drag = { x: e.clientX, ...view }; stage.setPointerCapture(e.pointerId); });
  stage.addEventListener("pointermove", (e) => {
    if (drag && Math.abs(e.clientX - drag.x) > 3) {
      drag.moved = true;
      const by = ((drag.x - e.clientX) / canvas.clientWidth) * (drag.to - drag.from);
      return go(drag.from + by, drag.to + by);
    }
    const near = nearest(e);
    // The description of a selection stays, so that the pointer can reach its link.
    canvas.title = near >= 0 ? say(near) : "";
    if (near >= 0 && chosen < 0 && !found) detail.textContent = say(near);
  });
  stage.addEventListener("pointerup", (e) => {
    if (drag && !drag.moved) {
      deselect();
      chosen = nearest(e);
      draw();
    }
    drag = null;
  });
  stage.addEventListener("wheel", (e) => {
    if (!e.ctrlKey && !e.metaKey) return;
    e.preventDefault();
    const box = canvas.getBoundingClientRect();
    zoom(Math.exp(e.deltaY / 300), view.from + ((e.clientX - box.left) / box.width) * (view.to - view.from));
  }, { passive: false });
  function nearest(e) {
    const box = canvas.getBoundingClientRect(), px = e.clientX - box.left, py = e.clientY - box.top;
    let best = -1, least = 200;
    for (const s of shown) {
      const d = (s.x - px) ** 2 + (s.y - py) ** 2;
      if (d < least) [best, least] = [s.i, d];
    }
    return best;
  }
  for (const li of document.querySelectorAll(".steps li")) {
    li.addEventListener("click", (e) => { if (!e.target.closest("a")) { center(Number(li.dataset.at), story.lock); } });
  }
  new ResizeObserver(() => draw()).observe(stage);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
  window.addEventListener("beforeprint", draw);
  draw();
  document.documentElement.dataset.ready = "yes";
  performance.mark("ready");
})();
