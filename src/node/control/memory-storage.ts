/**
 * The Raft storage of a node without a state directory. It persists nothing, which is safe because the node gets a new
 * ID when it restarts.
 */
import type { RaftStorage, Ready } from '../../raft/messages.ts';

export class MemoryStorage implements RaftStorage {
  persist(_ready: Ready, done: (error: Error | null) => void): void {
    done(null);
  }
}
