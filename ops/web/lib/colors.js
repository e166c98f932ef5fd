// Gives every name a colour that is the same on all charts and at every visit.

const PALETTE_SIZE = 10;

/** Names that often appear together, with distinct places in the palette. */
const FIXED = new Map(
  Object.entries({ lru: 1, lfu: 2, s3fifo: 3, learned: 5, p50: 0, p95: 3, p99: 1, hits: 2, misses: 1, in: 0, out: 2, device: 3, host: 0, default: 0 }),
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
  const number = /(\d{1,9})$/.exec(name)?.[1];
  const hash = [...name].reduce((sum, character) => (31 * sum + character.charCodeAt(0)) % 1_000_003, 0);
  return paletteColor(FIXED.get(name) ?? (number ? Number(number) + PALETTE_SIZE - 1 : hash));
}
