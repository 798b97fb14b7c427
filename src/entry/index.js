// The Node.js entry point of `keyval`. It loads the build, or throws a helpful error if the build is missing. Bundlers
// resolve to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

export const {
  Barrier,
  Client,
  codes,
  connect,
  ExitCode,
  KeyvalError,
  Latch,
  Lock,
  LOCK_LOST_CHANNEL,
  LockGroup,
  Mirror,
  Permit,
  RateLimiter,
  Registration,
  RunningNode,
  Semaphore,
  Subscription,
  startNode,
  Transaction,
  version,
  Watch,
  WebLockManager,
} = require('../../.dist/index.js');
