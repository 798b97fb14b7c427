/**
 * The opcodes of the binary protocol. Each is four ASCII letters read as a big-endian integer, so that opcodes are
 * legible in a packet capture.
 */

// Login
export const HELO = 0x48454c4f;
export const CHAL = 0x4348414c;
export const PROV = 0x50524f56;
export const WLCM = 0x574c434d;

// Client requests. Nodes also send STGE and DROP to each other.
export * from './request-opcodes.ts';

// Replies
export const GOTK = 0x474f544b;
export const FRAG = 0x46524147;
export const DONE = 0x444f4e45;
export const LKDK = 0x4c4b444b;
export const WAIT = 0x57414954;
export const WNTD = 0x574e5444;
export const LOST = 0x4c4f5354;
export const LMTS = 0x4c4d5453;
export const KEPT = 0x4b455054;
export const RNGD = 0x524e4744;
export const MGOT = 0x4d474f54;
export const PLLD = 0x504c4c44;
export const XPRD = 0x58505244;
export const HSHD = 0x48534844;
export const STGD = 0x53544744;
export const LODD = 0x4c4f4444;
export const PONG = 0x504f4e47;
export const STAD = 0x53544144;
export const VIND = 0x56494e44;
export const CLUD = 0x434c5544;
export const MOVD = 0x4d4f5644;
export const FAIL = 0x4641494c;

// Replication and heartbeats between nodes
export const APND = 0x41504e44;
export const ACKN = 0x41434b4e;
export const BEAT = 0x42454154;

// The options that nodes must agree on
export const OPTS = 0x4f505453;

// The control plane: Raft, bootstrap, joining, proposals
export const RPVQ = 0x52505651;
export const RPVD = 0x52505644;
export const RVOT = 0x52564f54;
export const RVTD = 0x52565444;
export const RAPP = 0x52415050;
export const RAPD = 0x52415044;
export const RBEA = 0x52424541;
export const RBED = 0x52424544;
export const RSNP = 0x52534e50;
export const RTON = 0x52544f4e;
export const RRDQ = 0x52524451;
export const RRDA = 0x52524441;
export const FNDQ = 0x464e4451;
export const FNDA = 0x464e4441;
export const FNDC = 0x464e4443;
export const FNDV = 0x464e4456;
export const JOIN = 0x4a4f494e;
export const GONE = 0x474f4e45;
export const PROP = 0x50524f50;

// Read confirmation, partition snapshots, hand-overs and lease releases
export const CONF = 0x434f4e46;
export const CNFD = 0x434e4644;
export const SNAP = 0x534e4150;
export const SNPD = 0x534e5044;
export const REPT = 0x52455054;
export const WISH = 0x57495348;
export const LRLS = 0x4c524c53;

// Eviction
export const EVCT = 0x45564354;
export const IDLE = 0x49444c45;
export const USED = 0x55534544;

// Request forwarding
export const OWNR = 0x4f574e52;

// Deadlock detection
export const DLKV = 0x444c4b56;
export const DLKS = 0x444c4b53;
export const DLKP = 0x444c4b50;

// The durable store
export const STOR = 0x53544f52;

// Cached copies of hot keys. COPY is also sent to clients.
export const LEND = 0x4c454e44;
export const BORW = 0x424f5257;
export const COPY = 0x434f5059;

// Reports of a stalled main thread, sent on the liveness link
export const STLL = 0x53544c4c;

/** Returns the four letters of an opcode, or its hexadecimal form if it does not consist of capital letters. */
export function opcodeName(opcode: number): string {
  const letters = String.fromCharCode(opcode >>> 24, (opcode >>> 16) & 255, (opcode >>> 8) & 255, opcode & 255);
  return /^[A-Z]{4}$/.test(letters) ? letters : `0x${(opcode >>> 0).toString(16).padStart(8, '0')}`;
}
