// Shows the API's escaped text as names, plain text, formatted JSON or a hex dump.

import { h } from "../lib/dom.js";
import { format } from "../lib/format.js";
import { badge } from "../lib/widgets.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Kind, Text } from "./keys-api.js" */

const ESCAPE = /(\\x[0-9a-f]{2}|\\[nrt\\])/;
/** @type {Record<string, string>} */
const CHARACTERS = { "\\n": "\n", "\\r": "\r", "\\t": "\t", "\\\\": "\\", "\\x20": " " };

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
/** Deeper levels are not indented further, because the text would grow with the square of the depth. */
const MAX_INDENT = 16;
/** A document with more tokens is not coloured, because each colour needs an element. */
const MAX_COLOURED_TOKENS = 20000;

/** @type {Record<Kind, string>} */
export const KIND_NAMES = {
  string: "String",
  hash: "Hash",
  list: "List",
  set: "Set",
  zset: "Sorted set",
  stream: "Stream",
  "ReJSON-RL": "JSON",
};

/**
 * Returns true for a type whose value is shown as text, and whose length is in bytes.
 * @param {Kind} kind
 */
export function isText(kind) {
  return kind === "string" || kind === "ReJSON-RL";
}

/**
 * @param {Kind} kind
 * @returns {HTMLElement}
 */
export function kindBadge(kind) {
  const element = badge(KIND_NAMES[kind], "muted");
  element.dataset.kind = kind;
  return element;
}

/**
 * Converts escaped text to its bytes.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function bytesOf(text) {
  const encoder = new TextEncoder();
  const decode = (/** @type {string} */ part, /** @type {number} */ index) => {
    if (index % 2 === 0) return [...encoder.encode(part)];
    return part.startsWith("\\x") ? parseInt(part.slice(2), 16) : CHARACTERS[part].charCodeAt(0);
  };
  return Uint8Array.from(text.split(ESCAPE).flatMap(decode));
}

/**
 * Shows escaped text, with escape sequences in another colour.
 * @param {string} text
 * @param {Record<string, string>} replacements The sequences that are shown as the character that they stand for.
 * @returns {Content}
 */
function highlighted(text, replacements) {
  /** @type {{ text: string, isEscape: boolean }[]} */
  const runs = [];
  text.split(ESCAPE).forEach((part, index) => {
    const replacement = index % 2 === 1 ? replacements[part] : part;
    const isEscape = replacement === undefined;
    const last = runs.at(-1);
    if (last?.isEscape === isEscape) last.text += replacement ?? part;
    else if (part) runs.push({ text: replacement ?? part, isEscape });
  });
  return runs.map((run) => (run.isEscape ? h("span", { class: "escape" }, run.text) : run.text));
}

/**
 * Shows a key or a field on one line, in the form in which it can be typed between double quotes.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function keyName(text) {
  return h("span", { class: "key-name" }, text === "" ? h("i", { class: "muted" }, "empty") : highlighted(text, {}));
}

/**
 * Shows a value with its line breaks.
 * @param {string} text
 * @returns {Content}
 */
export function plainText(text) {
  return highlighted(text, CHARACTERS);
}

/**
 * Shows an element of a collection, and says if it is truncated.
 * @param {Text} value
 * @returns {HTMLElement}
 */
export function elementText({ text, size_bytes: size, is_truncated: isTruncated }) {
  return h(
    "div",
    { class: "element" },
    isTruncated && h("p", { class: "note" }, `The beginning of ${format(size, "bytes")}:`),
    text === "" ? h("i", { class: "muted" }, "empty") : plainText(text),
  );
}

/**
 * Returns a glob pattern that matches all keys that begin with a key.
 * @param {string} key
 * @returns {string}
 */
export function prefixPattern(key) {
  return `${key.replace(/[*?[]/g, "\\$&")}*`;
}

/**
 * Returns true if much of a value is not text.
 * @param {string} text
 * @returns {boolean}
 */
export function isBinary(text) {
  const hexEscapes = text.split(ESCAPE).filter((part, index) => index % 2 === 1 && !(part in CHARACTERS));
  return 4 * hexEscapes.length > text.length / 5;
}

/**
 * Returns the bytes as text if they are a JSON object or array.
 * @param {Uint8Array} bytes
 * @returns {string | null}
 */
export function jsonSource(bytes) {
  try {
    const source = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return /^\s*[{[]/.test(source) && JSON.parse(source) ? source : null;
  } catch {
    return null;
  }
}

/**
 * Indents a JSON document. It works on the source, because parsing would round large numbers and drop duplicate names.
 * @param {string} source
 * @returns {DocumentFragment}
 */
export function formattedJson(source) {
  const tokens = source.match(JSON_TOKEN) ?? [];
  const fragment = document.createDocumentFragment();
  let pending = "";
  let depth = 0;
  const lineBreak = () => `\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`;
  tokens.forEach((token, index) => {
    if (token === "{" || token === "[") {
      depth += 1;
      pending += token + lineBreak();
    } else if (token === "}" || token === "]") {
      depth -= 1;
      pending += lineBreak() + token;
    } else if (token === "," || token === ":") {
      pending += token + (token === "," ? lineBreak() : " ");
    } else if (tokens.length > MAX_COLOURED_TOKENS || /^[{[]/.test(token)) {
      pending += token;
    } else {
      const kind = tokens[index + 1] === ":" ? "name" : token.startsWith('"') ? "string" : "literal";
      fragment.append(pending, h("span", { class: `json-${kind}` }, token));
      pending = "";
    }
  });
  fragment.append(pending);
  return fragment;
}

/**
 * Returns lines with an offset, bytes in hexadecimal, and the same bytes as ASCII.
 * @param {Uint8Array} bytes
 * @param {number} offset The position of the first byte in its value.
 * @param {number} width The number of bytes in a line.
 * @returns {string}
 */
export function hexDump(bytes, offset, width) {
  const lines = [];
  for (let start = 0; start < bytes.length; start += width) {
    const row = [...bytes.subarray(start, start + width)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const ascii = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${(offset + start).toString(16).padStart(8, "0")}  ${hex.padEnd(3 * width)} ${ascii}`);
  }
  return lines.join("\n");
}
