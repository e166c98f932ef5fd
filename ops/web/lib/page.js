// What a page's module is given: its URL, the viewer's permissions, and the means to keep itself up to date.

import { ApiError, get, messageOf, withQuery } from "./api.js";
import { h, replaceContent } from "./dom.js";
import { RANGE_PARAMETERS, rangeOf, urlWithRange } from "./range.js";

/** @import { Query } from "./api.js" */
/** @import { Content } from "./dom.js" */

/**
 * The reply of /api/session.
 * @typedef {object} Session
 * @property {string | null} user
 * @property {string} role
 * @property {boolean} logged_in Whether there is a login that can be ended.
 * @property {boolean} read_only Whether the console forbids all changes and hides values, whatever the role.
 * @property {{ administer: boolean, operate: boolean, view_values: boolean }} can
 * @property {number} poll_interval_s
 */

export class Page {
  /** @type {(() => Promise<void>)[]} */
  #loaders = [];
  /** @type {Map<string, Promise<any>>} */
  #requests = new Map();

  /**
   * @param {object} options
   * @param {string} options.name The last part of a detail page's path, such as a node's name. Empty for other pages.
   * @param {Session} options.session
   * @param {(url: string) => void} options.navigate
   */
  constructor({ name, session, navigate }) {
    this.name = name;
    this.session = session;
    this.navigate = navigate;
    this.query = new URLSearchParams(location.search);
    this.range = rangeOf(this.query);
    /** Whether the last refresh could not reach the console. */
    this.isOffline = false;
  }

  /**
   * Requests JSON. Parts of the page that ask for the same URL during one refresh share the request.
   * @param {string} path
   * @param {Query} [query]
   * @returns {Promise<any>}
   */
  get(path, query = {}) {
    const url = withQuery(path, query);
    const request = this.#requests.get(url) ?? get(url);
    this.#requests.set(url, request);
    return request;
  }

  /**
   * Calls `load` at every refresh. If it fails, `showError` is called, unless the console is offline: then the last data stays.
   * Calls never overlap, so that a late reply cannot replace a newer one after a filter has changed.
   * @param {() => Promise<void>} load
   * @param {(message: string) => void} showError
   */
  onRefresh(load, showError) {
    const onError = (/** @type {unknown} */ error) => {
      if (error instanceof ApiError && error.status === 0) {
        this.isOffline = true;
        return;
      }
      showError(messageOf(error));
      if (!(error instanceof ApiError)) reportError(error);
    };
    let lastCall = Promise.resolve();
    this.#loaders.push(() => {
      lastCall = lastCall.then(load).catch(onError);
      return lastCall;
    });
  }

  /**
   * Returns a container that shows `render(await load())`, and is updated at every refresh if the data has changed. Charts and
   * forms belong outside it, because they have state of their own.
   * @template T
   * @param {() => Promise<T>} load
   * @param {(data: T) => Content} render
   * @returns {HTMLElement}
   */
  live(load, render) {
    const container = h("div", { class: "live" });
    /** @type {string | null} */
    let shown = null;
    const update = async () => {
      const data = await load();
      const json = JSON.stringify(data);
      // An update would clear the text that the viewer is about to copy.
      const selection = getSelection();
      const isSelected = selection?.isCollapsed === false && container.contains(selection.anchorNode);
      if (json !== shown && !isSelected) {
        replaceContent(container, render(data));
        shown = json;
      }
    };
    this.onRefresh(update, (message) => {
      shown = null;
      container.replaceChildren(h("p", { class: "notice bad", role: "alert" }, message));
    });
    return container;
  }

  /**
   * Shows the page for a fixed time range. It is bound to the page, so it can be passed as a plot's `onZoom`.
   * @param {number} from
   * @param {number} to
   */
  zoom = (from, to) => this.navigate(urlWithRange({ from, to }));

  /** Loads all data of the page again. */
  async refresh() {
    this.#requests.clear();
    this.isOffline = false;
    await Promise.all(this.#loaders.map((load) => load()));
  }

  /**
   * Returns the URL of another page, with this page's time range.
   * @param {string} path
   * @param {string} [name] The name of a detail page below `path`.
   * @returns {string}
   */
  href(path, name) {
    const range = Object.fromEntries(RANGE_PARAMETERS.map((parameter) => [parameter, this.query.get(parameter)]));
    return withQuery(name === undefined ? path : `${path}/${encodeURIComponent(name)}`, range);
  }

  /**
   * Returns a link to a detail page, labelled with its name.
   * @param {string} path
   * @param {string} name
   * @returns {HTMLElement}
   */
  link(path, name) {
    return h("a", { href: this.href(path, name) }, name);
  }

  /**
   * Records the page's state in its URL without loading it again. An empty value removes its parameter.
   * @param {Record<string, string | null>} parameters
   */
  setQuery(parameters) {
    for (const [name, value] of Object.entries(parameters)) {
      if (value) this.query.set(name, value);
      else this.query.delete(name);
    }
    history.replaceState(null, "", this.query.size > 0 ? `?${this.query}` : location.pathname);
  }
}
