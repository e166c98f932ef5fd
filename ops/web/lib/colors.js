// Gives every name a colour that is the same on all charts and at every visit.

const PALETTE_SIZE = 10;

/** Names that often appear together, with distinct places in the palette. */
const FIXED = new Map(
  Object.entries({ lru: 1, "redis-lfu": 2, lfu: 7, s3fifo: 3, learned: 5, p50: 0, p95: 3, p99: 1, hits: 2, misses: 1, in: 0, out: 2, device: 3, host: 0, default: 0 }),
);

/**
 * Returns the CSS colour at a place in the palette.
 * @param {number} index
 * @returns {string}
 */
export function paletteColor(index) {
  return `var(--series-${index % PALETTE_SIZE})`;
}

/**
 * Returns the CSS colour of a node, tenant, command or policy. Numbered names, such as "node-2", get consecutive colours.
 * @param {string} name
 * @returns {string}
 */
export function colorOf(name) {
  return paletteColor(placeOf(name));
}

/**
 * Returns a different colour for each of up to ten names. A name has its usual colour, unless one before it in the alphabet
 * has taken that.
 * @param {string[]} names
 * @returns {Map<string, string>}
 */
export function distinctColors(names) {
  const taken = new Set();
  const wanted = new Set(names.map(placeOf));
  const places = [...Array(PALETTE_SIZE).keys()];
  const assign = (/** @type {string} */ name) => {
    const usual = placeOf(name);
    const place = taken.has(usual) ? (places.find((other) => !taken.has(other) && !wanted.has(other)) ?? usual) : usual;
    taken.add(place);
    return /** @type {const} */ ([name, paletteColor(place)]);
  };
  return new Map(names.toSorted().map(assign));
}

/**
 * @param {string} name
 * @returns {number}
 */
function placeOf(name) {
  const number = /(\d{1,9})$/.exec(name)?.[1];
  const hash = [...name].reduce((sum, character) => (31 * sum + character.charCodeAt(0)) % 1_000_003, 0);
  return (FIXED.get(name) ?? (number ? Number(number) + PALETTE_SIZE - 1 : hash)) % PALETTE_SIZE;
}
