// Builds elements. Strings always become text nodes, so keys, values and names cannot turn into markup.

/** @typedef {Node | string | number | null | undefined | false | ContentList} Content */
/** @typedef {{ [Symbol.iterator](): Iterator<Content> }} ContentList */

/**
 * An attribute's value, or a listener if the name begins with "on". `false`, `null` and `undefined` omit the attribute.
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes
 */

/**
 * Converts content to a flat list of nodes and strings.
 * @param {Content[]} content
 * @returns {(Node | string)[]}
 */
export function nodes(...content) {
  return content.flatMap((item) => {
    if (item === null || item === undefined || item === false) return [];
    if (item instanceof Node) return [item];
    return typeof item === "object" ? nodes(...item) : [String(item)];
  });
}

/**
 * @template {HTMLElement | SVGElement} T
 * @param {T} element
 * @param {Attributes | null} attributes
 * @param {Content[]} content
 * @returns {T}
 */
function fill(element, attributes, content) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (typeof value === "function") {
      element.addEventListener(name.slice("on".length), value);
    } else if (name === "style" && value) {
      // The content security policy forbids the attribute, but not the object model.
      element.style.cssText = String(value);
    } else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  element.append(...nodes(...content));
  return element;
}

/**
 * Creates an HTML element.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes | null} [attributes]
 * @param {Content[]} content
 * @returns {HTMLElementTagNameMap[K]}
 */
export function h(tag, attributes = null, ...content) {
  return fill(document.createElement(tag), attributes, content);
}

/**
 * Creates an SVG element.
 * @template {keyof SVGElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes | null} [attributes]
 * @param {Content[]} content
 * @returns {SVGElementTagNameMap[K]}
 */
export function svg(tag, attributes = null, ...content) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);
}

const FOCUSABLE = "a[href], button, input, select, textarea, summary, [tabindex]";

/**
 * Replaces a container's content, and keeps the keyboard focus, open details and scroll positions where they were.
 * @param {HTMLElement} container
 * @param {Content} content
 */
export function replaceContent(container, content) {
  const all = (/** @type {string} */ selector) => [...container.querySelectorAll(selector)];
  const focusIndex = all(FOCUSABLE).findIndex((element) => element === document.activeElement);
  const wasOpen = all("details").map((details) => details.hasAttribute("open"));
  const scrolled = all(".scroll").map((box) => ({ left: box.scrollLeft, top: box.scrollTop }));

  container.replaceChildren(...nodes(content));

  all("details").forEach((details, index) => {
    details.toggleAttribute("open", wasOpen[index] ?? details.hasAttribute("open"));
  });
  all(".scroll").forEach((box, index) => {
    if (scrolled[index]?.left || scrolled[index]?.top) box.scrollTo(scrolled[index]);
  });
  const focused = all(FOCUSABLE)[focusIndex];
  if (focused instanceof HTMLElement) focused.focus({ preventScroll: true });
}
