/** A key that ends with this text is never evicted. The recipes use it for their state. */
export const KEEP_SUFFIX = '/.keep';
