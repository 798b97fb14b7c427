/**
 * Makes the site's search read its input as plain words. typedoc passes the field's value to lunr as a query, in which
 * `node:test` is a syntax error and `--wait` excludes the word.
 */
const { get, set } = Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, 'value');
Object.defineProperty(document.getElementById('tsd-search-input'), 'value', {
  get() {
    return (get.call(this).match(/[\p{L}\d_]+([.-][\p{L}\d_]+)*/gu) ?? []).join(' ');
  },
  set,
});
