//===- Assets.cpp - Style and script of the page --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/Assets.h"

namespace partita::report {

// Colours after Okabe and Ito, "Color universal design", 2008: told apart by
// people who do not see all colours.
const char *const kStyle = R"css(
:root {
  color-scheme: light dark;
  --page: #ffffff; --ink: #1c1e21; --soft: #5f6670; --line: #d9dce1;
  --raised: #f5f6f8; --accent: #0b62a4; --chosen: #fff4d6;
  --c0: #0072b2; --c1: #d55e00; --c2: #009e73; --c3: #cc79a7;
  --c4: #c98a00; --c5: #56b4e9; --c6: #7f7f7f; --c7: #8c564b;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #16181c; --ink: #e6e8eb; --soft: #9aa2ad; --line: #363b43;
    --raised: #1f2228; --accent: #6cb6f5; --chosen: #3a3116;
    --c0: #4a9fe0; --c1: #f08040; --c2: #2fb98c; --c3: #e09ac2;
    --c4: #e5b040; --c5: #8accf2; --c6: #a0a0a0; --c7: #c09080;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0 auto; padding: 1.5rem; max-width: 70rem;
  background: var(--page); color: var(--ink);
  font: 15px/1.5 system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif;
}
h1 { font-size: 1.7rem; line-height: 1.2; margin: 0; overflow-wrap: anywhere; }
h2 {
  font-size: 1.25rem; margin: 2.5rem 0 .5rem; padding-top: .6rem;
  border-top: 1px solid var(--line);
}
p { margin: .3rem 0; max-width: 50rem; overflow-wrap: anywhere; }
header p, .muted { color: var(--soft); }
nav ul, .legend { display: flex; flex-wrap: wrap; gap: .2rem 1.2rem; }
nav ul, .legend { list-style: none; padding: 0; margin: .6rem 0; }
a { color: var(--accent); }
.origin {
  font-size: .72rem; font-weight: normal; color: var(--soft);
  border: 1px solid var(--line); border-radius: .6rem; padding: 0 .45rem;
  white-space: nowrap; vertical-align: .1em;
}
.origin.measured { color: var(--ink); border-color: var(--c2); }
.origin.simulated { color: var(--ink); border-color: var(--c0); }
figure { margin: 1rem 0 1.5rem; break-inside: avoid; }
figure.table { break-inside: auto; }
figcaption p { color: var(--soft); font-size: .9rem; }
.scroll { overflow-x: auto; }
table { border-collapse: collapse; font-size: .87rem; margin: .4rem 0; }
.tall { max-height: 36rem; overflow: auto; }
.tall thead th { position: sticky; top: 0; background: var(--page); }
th, td { padding: .22rem .7rem .22rem 0; text-align: left; vertical-align: top; }
th { font-weight: 600; vertical-align: bottom; }
thead th { border-bottom: 1px solid var(--soft); }
td {
  border-bottom: 1px solid var(--line); max-width: 24rem;
  overflow-wrap: break-word;
}
td:not(.n) { min-width: 5rem; }
td:first-child { min-width: 9rem; overflow-wrap: anywhere; }
td:last-child:not(.n) { max-width: 42rem; }
td.n, th.n { text-align: right; padding: .22rem .35rem .22rem .9rem; }
td.n { white-space: nowrap; font-variant-numeric: tabular-nums; }
.n + td:not(.n), .n + th:not(.n) { padding-left: .9rem; }
.lines td + td:not(.n) { min-width: 0; white-space: nowrap; }
.tall table:not(.lines) td:first-child { min-width: 20rem; }
.lines { font-size: .78rem; }
.lines .n { padding-left: .3rem; }
.lines .origin { font-size: .62rem; padding: 0 .25rem; }
tr.marked td { background: var(--chosen); }
tfoot td { font-weight: 600; border-top: 1px solid var(--soft); }
th .origin { display: block; width: fit-content; margin-top: .1rem; }
th.n .origin { margin-left: auto; }
.sortable th { cursor: pointer; }
th[aria-sort=ascending]::after { content: " \2191"; }
th[aria-sort=descending]::after { content: " \2193"; }
table.facts th { font-weight: normal; color: var(--soft); padding-right: 1.5rem; }
table.facts th, table.facts td { vertical-align: baseline; }
svg { display: block; width: 100%; min-width: 40rem; height: auto; }
svg text { font-size: 12px; fill: var(--ink); }
svg text.title, svg text.muted { fill: var(--soft); }
svg text.marked { font-weight: 600; }
.grid { stroke: var(--line); stroke-width: 1; }
.axis { stroke: var(--soft); stroke-width: 1; }
.k0 { fill: var(--c0); stroke: var(--c0); background: var(--c0); }
.k1 { fill: var(--c1); stroke: var(--c1); background: var(--c1); }
.k2 { fill: var(--c2); stroke: var(--c2); background: var(--c2); }
.k3 { fill: var(--c3); stroke: var(--c3); background: var(--c3); }
.k4 { fill: var(--c4); stroke: var(--c4); background: var(--c4); }
.k5 { fill: var(--c5); stroke: var(--c5); background: var(--c5); }
.k6 { fill: var(--c6); stroke: var(--c6); background: var(--c6); }
.k7 { fill: var(--c7); stroke: var(--c7); background: var(--c7); }
.bars rect, .track rect { stroke: none; }
.line { fill: none; stroke-width: 2; stroke-linejoin: round; }
.dash1 { stroke-dasharray: 7 4; }
.reference { fill: none; stroke: var(--soft); stroke-dasharray: 3 4; }
.limit, .mark {
  stroke: var(--ink); stroke-dasharray: 6 4; vector-effect: non-scaling-stroke;
}
.gap { fill: none; stroke-width: 2; }
.area { stroke: none; fill-opacity: .22; }
.range { opacity: .28; stroke-width: 1.5; stroke-linejoin: round; }
.touch { fill: transparent; stroke: none; }
.touch:hover { fill: var(--soft); fill-opacity: .18; }
.lane { fill: var(--raised); stroke: none; }
.graph svg { width: auto; max-width: 100%; margin: 0 auto; }
.graph rect { fill-opacity: .16; stroke-width: 1.5; }
.graph rect.plain { fill: none; stroke: var(--soft); stroke-width: 1; }
.graph rect.label { fill: var(--page); fill-opacity: 1; stroke: var(--line); }
.graph rect.group { fill: var(--soft); fill-opacity: .07; stroke: var(--line); }
.graph path { fill: none; stroke: var(--soft); stroke-width: 1.2; }
.graph polygon { fill: var(--soft); }
.names text { fill: #ffffff; font-size: 11px; pointer-events: none; }
.track { min-width: 0; overflow: hidden; }
.legend i {
  display: inline-block; width: .8em; height: .8em; margin-right: .4em;
  border-radius: 2px;
}
.tools { display: flex; flex-wrap: wrap; gap: .4rem; margin: .3rem 0; }
.tools button {
  font: inherit; font-size: .85rem; padding: .05rem .7rem; cursor: pointer;
  color: var(--ink); background: var(--raised);
  border: 1px solid var(--line); border-radius: .4rem;
}
.zooms .track { cursor: grab; touch-action: pan-y; }
#tip {
  position: fixed; z-index: 9; pointer-events: none; max-width: 26rem;
  padding: .3rem .6rem; border-radius: .4rem; font-size: .85rem;
  white-space: pre-line; overflow-wrap: anywhere;
  background: var(--ink); color: var(--page);
}
@media (prefers-color-scheme: dark) {
  .names text { fill: #101214; }
}
@media print {
  :root {
    --page: #ffffff; --ink: #000000; --soft: #555555; --line: #cccccc;
    --raised: #f2f2f2; --accent: #000000; --chosen: #fff4d6;
    --c0: #0072b2; --c1: #d55e00; --c2: #009e73; --c3: #cc79a7;
    --c4: #c98a00; --c5: #56b4e9; --c6: #7f7f7f; --c7: #8c564b;
  }
  body { max-width: none; padding: 0; font-size: 11px; }
  nav, .tools, #tip { display: none; }
  .tall { max-height: none; overflow: visible; }
  .tall thead th { position: static; }
  .names text { fill: #ffffff; }
  svg { min-width: 0 !important; }
  tr, h2 { break-inside: avoid; break-after: auto; }
  h2 { break-after: avoid; }
  * { print-color-adjust: exact; -webkit-print-color-adjust: exact; }
}
)css";

// Comparisons are written with '>' alone, see Assets.h.
const char *const kScript = R"js(
'use strict';
(function () {
  const all = (root, what) => Array.from(root.querySelectorAll(what));

  // Tooltips: the text of the title under the pointer, at once.
  const tip = document.createElement('div');
  tip.id = 'tip';
  tip.hidden = true;
  document.body.append(tip);
  all(document, 'svg title').forEach(title => {
    title.parentNode.dataset.tip = title.textContent;
    title.remove();
  });
  document.addEventListener('pointermove', event => {
    const owner = event.target.closest('[data-tip]');
    tip.hidden = !owner;
    if (!owner) return;
    tip.textContent = owner.dataset.tip;
    const right = event.clientX + 14 + tip.offsetWidth > window.innerWidth;
    const below = event.clientY + 18 + tip.offsetHeight > window.innerHeight;
    tip.style.left = (right ? Math.max(0, event.clientX - 14 - tip.offsetWidth)
                            : event.clientX + 14) + 'px';
    tip.style.top = (below ? event.clientY - 12 - tip.offsetHeight
                           : event.clientY + 18) + 'px';
  });
  document.addEventListener('pointerleave', () => { tip.hidden = true; });

  // Tables: a click on a title sorts, a second one turns the order.
  all(document, 'table.sortable').forEach(table => {
    const titles = all(table, 'thead th');
    titles.forEach((title, column) => {
      title.tabIndex = 0;
      const sort = () => {
        const isNumber = title.classList.contains('n');
        const known = title.getAttribute('aria-sort');
        // Large numbers are what people look for.
        const order = known === 'descending' ? 'ascending'
            : known === 'ascending' ? 'descending'
            : isNumber ? 'descending' : 'ascending';
        const sign = order === 'ascending' ? 1 : -1;
        const key = row => {
          const cell = row.cells[column];
          return isNumber ? Number(cell.dataset.key || 'NaN') : cell.textContent;
        };
        const body = table.tBodies[0];
        const rows = Array.from(body.rows).map((row, i) => [key(row), i, row]);
        rows.sort((a, b) => {
          if (!isNumber) return sign * a[0].localeCompare(b[0]) || a[1] - b[1];
          // What has no number comes last in both orders.
          if (isNaN(a[0]) || isNaN(b[0]))
            return isNaN(a[0]) - isNaN(b[0]) || a[1] - b[1];
          return sign * (a[0] - b[0]) || a[1] - b[1];
        });
        rows.forEach(row => body.append(row[2]));
        titles.forEach(other => other.removeAttribute('aria-sort'));
        title.setAttribute('aria-sort', order);
      };
      title.addEventListener('click', sort);
      title.addEventListener('keydown', event => {
        if (event.key === 'Enter') sort();
      });
    });
  });

  // Timelines: the inner picture's view is the visible part of the time.
  all(document, 'figure.timeline').forEach(figure => {
    const track = figure.querySelector('.track');
    if (!track) return;
    figure.classList.add('zooms');
    const outer = track.parentNode;
    const [begin, end] = track.dataset.range.split(' ').map(Number);
    const box = ['x', 'width', 'height'].map(a => Number(track.getAttribute(a)));
    const [left, width, height] = box;
    const units = 1000;
    const make = (tag, style) => {
      const made = document.createElementNS(outer.namespaceURI, tag);
      for (const name in style) made.setAttribute(name, style[name]);
      return made;
    };
    const names = outer.querySelector('.names');
    const ticks = outer.querySelector('.ticks');
    const unit = outer.querySelector('text.title');
    const spans = all(track, 'rect').map(rect => ({
      x: Number(rect.getAttribute('x')), y: Number(rect.getAttribute('y')),
      width: Number(rect.getAttribute('width')),
      name: rect.dataset.tip.split('\n')[0]
    }));
    const atStart = [ticks.innerHTML, names.innerHTML, unit.textContent];
    let from = 0, to = units;
    const draw = () => {
      track.setAttribute('viewBox', [from, 0, to - from, height].join(' '));
      if (to - from >= units) {
        [ticks.innerHTML, names.innerHTML, unit.textContent] = atStart;
        return;
      }
      const seconds = u => begin + u / units * (end - begin);
      const place = u => left + (u - from) / (to - from) * width;
      const span = seconds(to) - seconds(from);
      const [factor, name] = seconds(to) >= 1 ? [1, 's']
          : seconds(to) >= 1e-3 ? [1e-3, 'ms'] : [1e-6, 'us'];
      const power = Math.pow(10, Math.floor(Math.log10(span / factor / 8)));
      const step = power * [1, 2, 5, 10].find(s => s * power * 8 * factor >= span);
      ticks.textContent = '';
      unit.textContent = 'time (' + name + ')';
      const decimals = Math.max(0, Math.ceil(-Math.log10(step) - 1e-9));
      let at = Math.ceil(seconds(from) / factor / step) * step;
      for (; seconds(to) >= at * factor; at += step) {
        const x = place((at * factor - begin) / (end - begin) * units);
        ticks.append(make('line', {class: 'grid', x1: x, x2: x, y1: 6, y2: height}));
        const text = make('text', {x: x, y: height + 17, 'text-anchor': 'middle'});
        text.textContent = at.toFixed(decimals);
        ticks.append(text);
      }
      names.textContent = '';
      spans.forEach(span => {
        const x = Math.max(left, place(span.x));
        const room = Math.min(left + width, place(span.x + span.width)) - x;
        const most = Math.floor((room - 8) / 7);
        if (Math.min(10, span.name.length) > most) return;
        const text = make('text', {x: x + 4, y: span.y + 12});
        text.textContent = span.name.length > most
            ? span.name.slice(0, most - 3) + '...' : span.name;
        names.append(text);
      });
    };
    const show = (low, size) => {
      size = Math.min(units, Math.max(size, units * 1e-5));
      from = Math.min(Math.max(low, 0), units - size);
      to = from + size;
      draw();
    };
    const zoom = (factor, at) => show(at - (at - from) * factor,
                                      (to - from) * factor);
    const unitsAt = event => {
      const area = outer.getBoundingClientRect();
      const scale = area.width / outer.viewBox.baseVal.width;
      return from + ((event.clientX - area.left) / scale - left) / width *
          (to - from);
    };
    const tools = document.createElement('div');
    tools.className = 'tools';
    const button = (text, action) => {
      const made = document.createElement('button');
      made.type = 'button';
      made.textContent = text;
      made.addEventListener('click', action);
      tools.append(made);
    };
    button('zoom in', () => zoom(0.5, (from + to) / 2));
    button('zoom out', () => zoom(2, (from + to) / 2));
    button('earlier', () => show(from - (to - from) / 2, to - from));
    button('later', () => show(from + (to - from) / 2, to - from));
    button('all', () => show(0, units));
    const hint = document.createElement('span');
    hint.className = 'muted';
    hint.textContent = 'drag to pan, Ctrl and wheel or double click to zoom';
    tools.append(hint);
    figure.querySelector('.scroll').before(tools);
    outer.addEventListener('wheel', event => {
      if (!event.ctrlKey) return;
      event.preventDefault();
      zoom(event.deltaY > 0 ? 1.25 : 0.8, unitsAt(event));
    }, {passive: false});
    outer.addEventListener('dblclick', event => zoom(0.4, unitsAt(event)));
    let held = null;
    track.addEventListener('pointerdown', event => { held = unitsAt(event); });
    document.addEventListener('pointerup', () => { held = null; });
    document.addEventListener('pointermove', event => {
      if (held !== null) show(from + held - unitsAt(event), to - from);
    });
  });
})();
)js";

} // namespace partita::report
