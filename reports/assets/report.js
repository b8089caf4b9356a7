// Copying, saving a figure, opening what a link leads to; the page is complete without any of them.
"use strict";
(() => {
  for (const el of document.querySelectorAll("pre.command, code.copy")) copyButton(el);
  for (const button of document.querySelectorAll("[data-save]")) saveButton(button);

  for (const plots of document.querySelectorAll(".plots")) hover(plots);

  // Where the pointer rests over a plot: the moment, what was measured next to it, and the active faults.
  function hover(plots) {
    const split = (text, parts) => (text ? text.split("|") : []).map((one) => {
      const words = one.split(" ");
      return [...words.slice(0, parts).map(Number), words.slice(parts).join(" ")];
    });
    const faults = split(plots.dataset.faults, 2), [left, right] = plots.dataset.axis.split(" ").map(Number);
    const from = Number(plots.dataset.from), to = Number(plots.dataset.to);
    const tip = Object.assign(document.createElement("div"), { className: "hover", hidden: true });
    plots.append(tip);
    plots.addEventListener("pointerleave", () => { tip.hidden = true; });
    plots.addEventListener("pointermove", (e) => {
      const svg = e.target.closest("svg.plot");
      tip.hidden = !svg;
      if (!svg) return;
      const box = svg.getBoundingClientRect(), width = svg.viewBox.baseVal.width || 560;
      const share = (((e.clientX - box.left) / box.width) * width - left) / (right - left);
      const at = from + Math.min(Math.max(share, 0), 1) * (to - from);
      svg.points ??= split(svg.dataset.points, 1);
      const near = svg.points.reduce((a, b) => (!a || Math.abs(b[0] - at) < Math.abs(a[0] - at) ? b : a), null);
      const then = faults.filter(([a, b]) => a <= at && at <= b).slice(0, 4).map((f) => f[2]);
      const bar = e.target.closest("rect")?.querySelector("title")?.textContent;
      tip.textContent = [`${(near?.[0] ?? at).toFixed(2)} s${near ? `: ${near[1]}` : ""}`, bar, ...then].filter(Boolean).join("\n");
      tip.style.left = `${Math.min(e.clientX + 14, innerWidth - tip.offsetWidth - 8)}px`;
      tip.style.top = `${Math.max(e.clientY - tip.offsetHeight - 12, 8)}px`;
    });
  }

  function copyButton(el) {
    if (!navigator.clipboard) return;
    const text = el.textContent, button = document.createElement("button");
    button.type = "button";
    button.textContent = "Copy";
    button.onclick = () => navigator.clipboard.writeText(text).then(() => {
      button.textContent = "Copied";
      setTimeout(() => { button.textContent = "Copy"; }, 1200);
    });
    if (el.tagName === "PRE") el.append(button);
    else el.after(" ", button);
  }

  // The figure has its own style; without this page's colours it has those of light paper.
  function saveButton(button) {
    const svg = button.closest("figure").querySelector("svg.wide");
    button.hidden = false;
    button.onclick = () => {
      const copy = svg.cloneNode(true), { width, height } = svg.viewBox.baseVal;
      for (const link of copy.querySelectorAll("a")) link.removeAttribute("href");
      copy.setAttribute("width", width);
      copy.setAttribute("height", height);
      const file = new Blob([new XMLSerializer().serializeToString(copy)], { type: "image/svg+xml" });
      const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: `${button.dataset.save}.svg` });
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 1000);
    };
  }

  function reveal() {
    const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
    for (let at = target; at; at = at.parentElement) if (at.tagName === "DETAILS") at.open = true;
    target?.querySelector(":scope > details")?.setAttribute("open", "");
    target?.scrollIntoView();
  }
  window.addEventListener("hashchange", reveal);
  if (location.hash) reveal();
})();
