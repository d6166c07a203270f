// A login, and all that belongs to it: its credentials, requests, timers and stored lists.
//
// When a login ends, its requests are cancelled and never return, not even with an error. So no
// code that has begun under one login can go on under the next.

const forgetters = [];

export class Login {
  name = ""; // empty where there are no users
  id = ""; // differs from that of an earlier user with this name; empty if the server names none
  isAccepted = false; // the server has said who this is
  mayWrite = false;
  isAdministrator = false;
  privileges = null; // the rows of SHOW USER PRIVILEGES; null without users, or if they are unknown
  servers = []; // the addresses of the cluster's servers
  bookmarks = [];

  #headers = {};
  #ending = new AbortController();

  /** @param {{name: string, password: string}} [credentials] */
  constructor(credentials) {
    if (!credentials) return;
    const bytes = new TextEncoder().encode(`${credentials.name}:${credentials.password}`);
    this.#headers = { Authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` };
  }

  /** Aborts when the login ends. Its reason is a sentence for the login form, or empty. */
  get signal() {
    return this.#ending.signal;
  }

  end(reason = "") {
    if (this.signal.aborted) return;
    if (this.name) this.#deleteFleetingLists();
    this.#headers = {};
    for (const forget of forgetters) forget();
    this.#ending.abort(reason);
  }

  /** Settles as `promise` does, or never if the login has ended by then. */
  owned(promise) {
    return promise.finally(() => this.signal.aborted && new Promise(() => {}));
  }

  fetch(path, options) {
    return this.owned(
      fetch(path, {
        ...options,
        headers: { ...options.headers, ...this.#headers },
        signal: AbortSignal.any([this.signal, options.signal].filter(Boolean)),
        credentials: "omit", // otherwise the browser would show a login window of its own
        cache: "no-store",
      }),
    );
  }

  pause(milliseconds) {
    return this.owned(new Promise((resolve) => setTimeout(resolve, milliseconds)));
  }

  /**
   * The user's list `name`, without the items that `isValid` rejects. With `database`, each database
   * has its own. With `inTab`, the list belongs to this tab, and ends with it or with the login.
   */
  loadList(name, isValid, { database = "", inTab = false } = {}) {
    try {
      return JSON.parse(storage(inTab).getItem(this.#key(name, database))).filter(isValid);
    } catch {
      return []; // nothing is stored, or storage is switched off
    }
  }

  /** Returns false if the browser's storage is full or switched off, or the login has ended. */
  storeList(name, list, { database = "", inTab = false } = {}) {
    if (this.signal.aborted) return false;
    try {
      storage(inTab).setItem(this.#key(name, database), JSON.stringify(list));
      return true;
    } catch {
      return false;
    }
  }

  #key(name, database) {
    const user = this.id ? `id:${this.id}` : this.name; // no name has a colon
    const owner = database ? [user, database] : [user];
    return owner.some(Boolean) ? `rayft.${name}.${JSON.stringify(owner)}` : `rayft.${name}`;
  }

  /** Takes over the lists that were stored under the user's name, while the server named no id. */
  adoptLists() {
    if (!this.id) return;
    try {
      for (const key of Object.keys(localStorage)) {
        const [, name, owner = "[]"] = /^rayft\.(\w+)\.(\[.*\])$/.exec(key) ?? [];
        const [user, database = ""] = JSON.parse(owner);
        if (user !== this.name) continue;
        const own = this.loadList(name, Boolean, { database });
        const all = [...JSON.parse(localStorage.getItem(key)), ...own];
        if (this.storeList(name, all, { database })) localStorage.removeItem(key);
      }
    } catch {
      // Storage is switched off.
    }
  }

  #deleteFleetingLists() {
    try {
      sessionStorage.clear();
    } catch {
      // Storage is switched off.
    }
  }
}

const storage = (inTab) => (inTab ? sessionStorage : localStorage);

let current = new Login();

export const currentLogin = () => current;

/** Ends the current login, and begins another. Without credentials, the server must admit anybody. */
export function beginLogin(credentials) {
  current.end();
  current = new Login(credentials);
  return current;
}

/** Has `forget()` called whenever a login ends. It is for what a module keeps between views. */
export function atLogout(forget) {
  forgetters.push(forget);
}
