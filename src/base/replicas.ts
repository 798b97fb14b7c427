/** The maximum number of replicas per partition that can be configured. */
export const REPLICAS_MAX = 7;
