/** The pattern of a valid cluster name, and its description for error messages. */

export const CLUSTER_NAME_PATTERN: RegExp = /^[A-Za-z0-9._-]{1,64}$/;
export const CLUSTER_NAME_RULE = '1 to 64 letters, digits, dots, dashes or underscores';
