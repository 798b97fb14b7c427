/** Lists the rises of harm that were accepted in exchange for something else, each with its reason. */
import type { Trade } from './compare.ts';

export const ACCEPTED_TRADES: readonly Trade[] = [];
