// The members' logs as a table: a row for each member, and a column for each index.

import { html, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { isRunning, termClass } from "./model.js";

const COLUMN_WIDTH = 38;
const COLUMNS_MIN = 8;
// The members' names, and the gaps where indexes are left out.
const RESERVED_WIDTH = 90;
const STEPS = { ArrowLeft: -1, ArrowRight: 1 };

function statusOf(member, index) {
  if (index > member.last_index) return "missing";
  return index <= member.commit ? "committed" : "uncommitted";
}

function Cell({ member, index, cell: { entry, overwritten }, isSelected, onSelect }) {
  const status = statusOf(member, index);
  return html`
    <td class=${isSelected ? "selected" : ""} onClick=${() => onSelect(index)}>
      <span key="${entry?.term}" class="play-entry ${status} ${entry ? termClass(entry.term) : ""}">
        ${entry?.term}<span class="sr-only"> ${status}</span>
      </span>
      ${overwritten && html`
        <del class="play-overwritten">
          <span class="sr-only">overwritten: </span>${overwritten.term}
        </del>
      `}
    </td>
  `;
}

/** Returns a sentence for each different entry that the members have, or had, in one column. */
function describeColumn(members, index, position) {
  const holders = new Map();
  const add = ({ text, term }, status, name) => {
    const key = `${text} (term ${term}) is ${status} on`;
    holders.set(key, [...(holders.get(key) ?? []), name]);
  };
  for (const member of members) {
    const { entry, overwritten } = member.log[position];
    if (entry) add(entry, statusOf(member, index), member.name);
    if (overwritten) add(overwritten, "overwritten", member.name);
  }
  return [...holders].map(([text, names]) => `${text} ${names.join(", ")}.`);
}

/** `onFit` receives the number of columns that there is room for. */
export function Logs({ members, columns, onFit }) {
  const [chosen, setChosen] = useState(null);
  const frame = useRef();
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => {
      onFit(Math.max(COLUMNS_MIN, Math.floor((contentRect.width - RESERVED_WIDTH) / COLUMN_WIDTH)));
    });
    observer.observe(frame.current);
    return () => observer.disconnect();
  }, []);
  const isChosen = columns.includes(chosen);
  const selected = isChosen ? chosen : columns.at(-1);
  const position = columns.indexOf(selected);
  function onKeyDown(event) {
    if (!(event.key in STEPS)) return;
    event.preventDefault();
    setChosen(columns[Math.max(0, position + STEPS[event.key])] ?? null);
  }
  const eachColumn = (render, gap) =>
    columns.flatMap((index, at) => [
      ...(at > 0 && columns[at - 1] !== index - 1 ? [gap(`gap ${at}`)] : []),
      render(index, at),
    ]);
  return html`
    <div class="play-logs" ref=${frame} tabindex="0" role="group" onKeyDown=${onKeyDown}
      aria-label="Log entries. The left and right arrow keys select an index.">
      <table>
        <thead>
          <tr>
            <th scope="col">Index</th>
            ${eachColumn(
              (index) => html`
                <th key=${index} scope="col" class=${index === selected ? "selected" : ""}>${index}</th>
              `,
              (key) => html`<th key=${key} class="play-gap" aria-label="Omitted entries">…</th>`,
            )}
            <td class="play-rest" />
          </tr>
        </thead>
        <tbody>
          ${members.map((member) => html`
            <tr key=${member.name} class=${isRunning(member) ? "" : "stale"}>
              <th scope="row">${member.name}${!isRunning(member) && html`<small>${member.state}</small>`}</th>
              ${eachColumn(
                (index, at) => html`
                  <${Cell} key=${index} member=${member} index=${index} cell=${member.log[at]}
                    isSelected=${index === selected} onSelect=${setChosen} />
                `,
                (key) => html`<td key=${key} class="play-gap" />`,
              )}
              <td class="play-rest" />
            </tr>
          `)}
        </tbody>
      </table>
    </div>
    <p class="play-detail" aria-live=${isChosen ? "polite" : "off"}>
      <strong>Entry ${selected}: </strong>
      ${describeColumn(members, selected, position).map((text) => html`<bdi dir="ltr">${text} </bdi>`)}
    </p>
  `;
}

export function LogLegend() {
  return html`
    <ul class="play-legend play-term-0">
      <li><span class="play-entry committed" />Committed</li>
      <li><span class="play-entry uncommitted" />Not known to be committed</li>
      <li><del class="play-overwritten" aria-hidden="true">2</del>Overwritten</li>
    </ul>
  `;
}
