/** The opcodes of the requests that a client can send after it has logged in. Each one needs a row in operations.ts. */

export const GETK = 0x4745544b;
export const PUTK = 0x5055544b;
export const PUTS = 0x50555453;
export const DELK = 0x44454c4b;
export const CASK = 0x4341534b;
export const INCR = 0x494e4352;
export const TTLK = 0x54544c4b;
export const LCKK = 0x4c434b4b;
export const ULKK = 0x554c4b4b;
export const CNCL = 0x434e434c;
export const WANT = 0x57414e54;
export const ATCH = 0x41544348;
export const KEEP = 0x4b454550;
export const CLOS = 0x434c4f53;
export const SCAN = 0x5343414e;
export const XPRT = 0x58505254;
export const HASH = 0x48415348;
export const STGE = 0x53544745;
export const DROP = 0x44524f50;
export const BTCH = 0x42544348;
export const LOAD = 0x4c4f4144;
export const PING = 0x50494e47;
export const STAT = 0x53544154;
export const TABL = 0x5441424c;
export const VINE = 0x56494e45;
export const CLUS = 0x434c5553;
