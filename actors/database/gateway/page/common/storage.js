// What the page keeps in the browser between visits: history, saved queries and styles.

/** The list that is stored under `name`, without the items that `isValid` rejects. */
export function loadList(name, isValid) {
  try {
    return JSON.parse(localStorage.getItem(`rayft.${name}`)).filter(isValid);
  } catch {
    return []; // nothing is stored, or storage is switched off
  }
}

/** Returns false if the browser's storage is full or switched off. */
export function storeList(name, list) {
  try {
    localStorage.setItem(`rayft.${name}`, JSON.stringify(list));
    return true;
  } catch {
    return false;
  }
}
