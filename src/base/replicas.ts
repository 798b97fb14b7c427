/** Copies of a key that can be asked for. */
export const REPLICAS_MAX = 7;
