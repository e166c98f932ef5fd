// Calls the console's JSON API.

/** A reply with an error status, or no reply at all, in which case the status is 0. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @typedef {Record<string, string | number | boolean | string[] | null | undefined>} Query */

/**
 * Appends a query string. An array repeats its parameter, and `null` or `undefined` omits it.
 * @param {string} path
 * @param {Query} query
 * @returns {string}
 */
export function withQuery(path, query) {
  const parameters = new URLSearchParams();
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values ?? []].flat()) parameters.append(name, String(value));
  }
  return parameters.size > 0 ? `${path}?${parameters}` : path;
}

/**
 * @param {string} url
 * @param {RequestInit} request
 * @returns {Promise<any>}
 */
async function call(url, request) {
  let response;
  let text;
  try {
    response = await fetch(url, request);
    text = await response.text();
  } catch {
    throw new ApiError(0, "The console does not respond.");
  }
  if (response.status === 401) window.dispatchEvent(new Event("unauthenticated"));
  if (!response.ok) throw new ApiError(response.status, text.trim() || response.statusText);
  return text ? JSON.parse(text) : null;
}

/**
 * @param {string} path
 * @param {Query} [query]
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 */
export function get(path, query = {}, headers = {}) {
  return call(withQuery(path, query), { headers });
}

/**
 * @param {string} path
 * @param {object} [body]
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 */
export function post(path, body = {}, headers = {}) {
  return call(path, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
}

/**
 * Returns the text to show for something that was thrown.
 * @param {unknown} error
 * @returns {string}
 */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
