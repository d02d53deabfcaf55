// Charts of the report's history: a uPlot time series, and a sparkline.

import { formatClock } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { useTheme } from "../lib/theme.js";

const AXIS_STEPS = [1, 1.2, 1.6, 2, 3, 4, 5, 6, 8, 10];
const TICKS_S = [10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200];
// A shorter drag is a click that slipped.
const DRAG_MIN_PX = 4;
const TIME_LABEL_PX = 50;
// A member keeps no more steps of one length.
const STEPS_MAX = 145;
const SPARKLINE_POINTS = 60;

export const REQUEST_SERIES = [
  { label: "Reads", field: "reads_per_s", token: "--accent", isFilled: true },
  { label: "Writes", field: "writes_per_s", token: "--text-2", dash: [4, 2] },
];

/** Returns a round upper limit for an axis, so that the scale seldom changes. */
function axisLimit(max) {
  const magnitude = 10 ** Math.floor(Math.log10(Math.max(max ?? 0, 1)));
  return magnitude * AXIS_STEPS.find((step) => step * magnitude >= (max ?? 0));
}

/** A canvas cannot read CSS variables, so the browser resolves them on an element. */
function resolveColor(element, token) {
  element.style.color = `var(${token})`;
  return getComputedStyle(element).color;
}

function fadingFill(color) {
  return ({ ctx, bbox }) => {
    const gradient = ctx.createLinearGradient(0, bbox.top, 0, bbox.top + bbox.height);
    gradient.addColorStop(0, color.replace(")", ", 0.22)"));
    gradient.addColorStop(1, color.replace(")", ", 0.01)"));
    return gradient;
  };
}

/** Returns no label for a tick so close to the right edge that its label would be clipped. */
function timeLabel({ scales: { x }, bbox }, timeS) {
  const marginPx = ((x.max - timeS) / (x.max - x.min)) * (bbox.width / devicePixelRatio);
  return marginPx < TIME_LABEL_PX / 2 ? null : formatClock(timeS * 1000);
}

/** Passes the times at both ends of a drag to `onDrag`, and clears the selection. */
function endDrag(plot, onDrag) {
  const { left, width } = plot.select;
  plot.setSelect({ left: 0, width: 0 }, false);
  if (width >= DRAG_MIN_PX) onDrag(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
}

function plotOptions(element, series, formatTick, onCursor, onDrag) {
  const color = (token) => resolveColor(element, token);
  const font = `11px ${getComputedStyle(element).fontFamily}`;
  const axis = { stroke: color("--muted"), font, ticks: { show: false } };
  const timeAxis = {
    ...axis, size: 24, space: 76, incrs: TICKS_S, grid: { show: false },
    values: (plot, times) => times.map((time) => timeLabel(plot, time)),
  };
  const valueAxis = {
    ...axis, size: 48, gap: 8, grid: { stroke: color("--line"), width: 1 },
    splits: ({ scales }) => [0, scales.y.max / 2, scales.y.max],
    values: (_, values) => values.map(formatTick),
  };
  const lines = series.map(({ token, dash, isFilled }) => ({
    stroke: color(token), width: 1.5, dash: dash?.map((length) => length * devicePixelRatio),
    fill: isFilled ? fadingFill(color(token)) : undefined, points: { show: (plot, at) => plot.data[at].filter((value) => value != null).length === 1 },
    paths: window.uPlot.paths.spline(), // Monotone, so the curve never overshoots a value.
  }));
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    padding: [10, 6, 0, 0],
    pxAlign: 0,
    legend: { show: false },
    cursor: { y: false, drag: { x: true, y: false, setScale: false }, points: { size: 7 } },
    scales: { x: { time: false }, y: { range: (_, min, max) => [0, axisLimit(max)] } },
    axes: [timeAxis, valueAxis],
    series: [{}, ...lines],
    hooks: {
      setCursor: [({ cursor }) => onCursor(cursor.idx)],
      setSelect: [(plot) => endDrag(plot, onDrag)],
    },
  };
}

/** Returns one point for each step of the `spanS` seconds up to `endMs`. One without data is a gap. */
function stepByStep(history, spanS, stepS, endMs) {
  const bySecond = new Map(history.map((point) => [Math.round(point.time_ms / 1000), point]));
  const lastS = Math.floor(endMs / 1000 / stepS) * stepS;
  const length = Math.ceil(spanS / stepS);
  return Array.from({ length }, (_, offset) => {
    const second = lastS - (length - 1 - offset) * stepS;
    return { ...bySecond.get(second), second };
  });
}

/** Returns the properties with which a `Chart` shows the report of a past period. */
export function periodSeries({ history, period: { since_ms: sinceMs, until_ms: untilMs, step_s: stepS } }) {
  const stepOf = (timeMs) => Math.floor(timeMs / 1000 / stepS);
  const count = Math.max(2, stepOf(untilMs - 1) - stepOf(sinceMs) + 1);
  return { history, stepS, spanS: Math.min(count, STEPS_MAX) * stepS, endMs: untilMs - 1 };
}

function Legend({ series, point, format, isLatest }) {
  return html`
    <ul class="legend num">
      ${series.map(({ label, field, token, dash }) => html`
        <li>
          <svg viewBox="0 0 14 4" aria-hidden="true" style=${{ stroke: `var(${token})` }}>
            <path d="M0 2h14" stroke-dasharray=${dash?.join(" ")} />
          </svg>
          ${label} <strong>${format(point[field])}</strong>
        </li>
      `)}
      ${!isLatest && html`<li class="legend-time">${formatClock(point.second * 1000)}</li>`}
    </ul>
  `;
}

/**
 * `series` is a constant list of {label, field, token, dash, isFilled}.
 * A drag calls `onSelect(sinceMs, untilMs)` with the steps that it touches.
 */
export function Chart({
  label, history, spanS, stepS = 1, endMs = history.at(-1)?.time_ms ?? Date.now(), series, format,
  formatTick, onSelect,
}) {
  const select = useRef();
  const startOf = (timeS) => Math.floor(timeS / stepS) * stepS * 1000;
  select.current = (fromS, toS) => onSelect(startOf(fromS), startOf(toS + stepS));
  const element = useRef();
  const plot = useRef();
  const theme = useTheme();
  const [cursor, setCursor] = useState(null);
  const points = stepByStep(history, spanS, stepS, endMs);
  useLayoutEffect(() => {
    const box = element.current;
    const onDrag = (fromS, toS) => select.current(fromS, toS);
    plot.current = new window.uPlot(plotOptions(box, series, formatTick, setCursor, onDrag), [], box);
    const observer = new ResizeObserver(() => {
      plot.current.setSize({ width: box.clientWidth, height: box.clientHeight });
    });
    observer.observe(box);
    return () => {
      observer.disconnect();
      plot.current.destroy();
    };
  }, [theme]);
  useLayoutEffect(() => {
    const fields = ["second", ...series.map(({ field }) => field)];
    plot.current.setData(fields.map((field) => points.map((point) => point[field] ?? null)));
  }, [theme, history, spanS, stepS]);
  return html`
    <${Legend} series=${series} format=${format} isLatest=${!points[cursor]}
      point=${points[cursor] ?? points.at(-1)} />
    <div class="chart" ref=${element} role="img" aria-label=${label} />
  `;
}

/** Draws the last minute of `values`, with the newest at the right edge. */
export function Sparkline({ values }) {
  const recent = values.slice(-SPARKLINE_POINTS);
  const max = Math.max(...recent) || 1;
  const start = SPARKLINE_POINTS - recent.length;
  const line = recent.map((value, index) => `${start + index},${27 - (25 * value) / max}`).join(" ");
  return html`
    <svg class="sparkline" viewBox="0 0 ${SPARKLINE_POINTS - 1} 28" preserveAspectRatio="none"
      aria-hidden="true">
      <polygon points="${start},28 ${line} ${SPARKLINE_POINTS - 1},28" />
      <polyline points=${line} />
    </svg>
  `;
}
