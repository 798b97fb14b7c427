/** The default and the limit of `store-merge`, which is how long a SQLite store may leave changes in its log (S38). */
export const DEFER_MS_DEFAULT = 30_000;
export const DEFER_MS_MAX = 300_000;
