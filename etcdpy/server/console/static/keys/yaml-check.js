// Finds the usual mistakes in edited YAML: indentation, tabs, stray colons, and unclosed quotes
// and brackets. It is not a full parser, and accepts what it does not understand.

const BLANK = /^\s*(?:#|$)/;
const MARKER = /^(?:(?:---|\.\.\.)(?:\s+|$)|%.*)/;
const INDICATOR = /^[-?:](?:\s+|$)/;
const PROPERTIES = /^(?:[&!]\S*(?:\s+|$))*/;
const KEY = /^(?:"(?:[^"\\]|\\.)*"\s*|'(?:[^']|'')*'\s*|[^\s"'[\]{},#|>@`%](?:(?!\s#).)*?):(?:\s+|$)/;
const FLOW_TOKEN =
  /"(?:[^"\\]|\\[^])*"|'(?:[^']|'')*'|#.*|[^\s"'[\]{},:](?:(?!\s#|:\s)[^[\]{},])*|\S/g;
const CLOSING = { "[": "]", "{": "}" };
const INDENTATION = "the indentation does not match the lines above";
const COLON = "a colon is out of place; check the indentation, or quote the value";

function indentOf(line) {
  return /^ */.exec(line)[0].length;
}

class Checker {
  /** The index of the line being checked. */
  at = 0;
  /** The enclosing collections as {indent, isList}, outermost first. */
  #blocks = [];
  /** How the previous line ended: "open" for a value to follow, "plain" text, or "closed". */
  #ending = "open";

  constructor(text) {
    this.text = text;
    this.lines = text.split("\n");
    let end = 0;
    this.ends = this.lines.map((line) => (end += line.length + 1) - 1);
  }

  get #indent() {
    return this.#blocks.at(-1)?.indent ?? -1;
  }

  /** Return the problem of the current line, if any. A multi-line value advances `at`. */
  checkLine() {
    const line = this.lines[this.at];
    if (BLANK.test(line)) return null;
    const marker = MARKER.exec(line)?.[0];
    if (marker) {
      this.#blocks = [];
      return this.#checkValue(line.slice(marker.length));
    }
    const indent = indentOf(line);
    if (line[indent] === "\t") return "a tab is used for indentation";
    const isDeeper = indent > this.#indent;
    if (isDeeper && this.#ending === "closed") return INDENTATION;
    if (isDeeper && this.#ending === "plain") return this.#checkPlain(line);
    if (indent < this.#indent) this.#ending = "closed";
    while (this.#indent > indent) this.#blocks.pop();
    if (!isDeeper && this.#indent !== indent) return INDENTATION;
    let rest = line.slice(indent);
    for (let found; (found = INDICATOR.exec(rest)); rest = rest.slice(found[0].length)) {
      if (!this.#enter(line.length - rest.length, rest[0] === "-")) return INDENTATION;
    }
    const properties = PROPERTIES.exec(rest)[0];
    const key = KEY.exec(rest.slice(properties.length))?.[0];
    if (key && !this.#enter(line.length - rest.length, false)) return INDENTATION;
    if (key) return this.#checkValue(rest.slice(properties.length + key.length));
    const isBare = !isDeeper && rest.length === line.length - indent && !/^[|>[{]/.test(rest);
    return isBare ? "expected “name: value” or “- item”" : this.#checkValue(rest);
  }

  /** Begin an entry at a column. Return false if it does not belong there. */
  #enter(indent, isList) {
    const top = this.#blocks.at(-1);
    // A list may have the same indentation as the mapping that holds it.
    if (indent > this.#indent || (isList && !top.isList && this.#ending === "open")) {
      this.#blocks.push({ indent, isList });
    } else if (!isList && top.isList && this.#blocks.at(-2)?.indent === indent) {
      this.#blocks.pop();
    }
    return this.#blocks.at(-1).isList === isList;
  }

  #checkValue(text) {
    const value = text.replace(PROPERTIES, "");
    this.#ending = BLANK.test(value) ? "open" : "closed";
    if (this.#ending === "open") return null;
    if (/^["'[{]/.test(value)) return this.#checkFlow(this.ends[this.at] - value.length);
    if (/^[|>]/.test(value)) {
      const isInside = (line) => line?.trim() === "" || indentOf(line ?? "") > this.#indent;
      while (this.at + 1 < this.lines.length && isInside(this.lines[this.at + 1])) this.at++;
      return null;
    }
    if (/^(?:[@`%,\]}]|-(?:\s|$))/.test(value)) return `a value cannot start with “${value[0]}”`;
    this.#ending = "plain";
    return this.#checkPlain(value);
  }

  #checkPlain(text) {
    return /:(?:\s|$)/.test(text.split(/\s#/, 1)[0]) ? COLON : null;
  }

  /** Check a quoted or bracketed value that starts at an offset in the text. */
  #checkFlow(start) {
    const expected = [];
    for (const { 0: token, index } of this.text.slice(start).matchAll(FLOW_TOKEN)) {
      if (token === '"' || token === "'") return "a quote is not closed";
      if (token === "[" || token === "{") expected.push(CLOSING[token]);
      if ((token === "]" || token === "}") && expected.pop() !== token) break;
      if (expected.length) continue;
      const end = start + index + token.length;
      while (this.ends[this.at] < end) this.at++;
      const rest = this.text.slice(end, this.ends[this.at]);
      return BLANK.test(rest) ? null : "text follows a closing quote or bracket";
    }
    return "a bracket is not closed";
  }
}

/** Return the first mistake in a YAML text with its line number, or null. */
export function findYamlProblem(text) {
  for (const checker = new Checker(text); checker.at < checker.lines.length; checker.at++) {
    const problem = checker.checkLine();
    if (problem) return `Line ${checker.at + 1}: ${problem}`;
  }
  return null;
}
