/** What the name of a cluster looks like, and the same in words. */

export const CLUSTER_FORM: RegExp = /^[A-Za-z0-9._-]{1,64}$/;
export const CLUSTER_RULE = '1 to 64 letters, digits, dots, dashes or underscores';
