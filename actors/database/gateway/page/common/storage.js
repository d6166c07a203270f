// What the page keeps in the browser between visits: history, saved queries, pictures and styles.
// The area "sessionStorage" belongs to one tab, and is emptied when the tab closes.

/** The list that is stored under `name`, without the items that `isValid` rejects. */
export function loadList(name, isValid, area = "localStorage") {
  try {
    return JSON.parse(window[area].getItem(`rayft.${name}`)).filter(isValid);
  } catch {
    return []; // nothing is stored, or storage is switched off
  }
}

/** Returns false if the browser's storage is full or switched off. */
export function storeList(name, list, area = "localStorage") {
  try {
    window[area].setItem(`rayft.${name}`, JSON.stringify(list));
    return true;
  } catch {
    return false;
  }
}
