/** The shares of a quota at which the status and the dashboard report it. Both apply to its unevictable keys. */

export const QUOTA_NEARLY_FULL_SHARE = 0.85;
/** Writes fail slightly below the limit, because they must fit completely. */
export const QUOTA_FULL_SHARE = 0.99;
