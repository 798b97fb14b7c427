/**
 * The entry point `keyval/client`: everything in `keyval` except the server. Importing it loads no dependencies and no
 * server code.
 */

export type { ClusterAdmin, ClusterView, PartitionsOptions } from './client/admin/cluster-admin.ts';
export type {
  ClusterStatus,
  NodeConnections,
  NodeFacts,
  NodeStatus,
  PingResult,
} from './client/admin/cluster-status.ts';
export type { KeyLocation } from './client/admin/locate.ts';
export type {
  BreakOptions,
  BrokenLock,
  LockHolder,
  LockInfo,
  LockList,
  LockState,
  LocksOptions,
  LockWaiter,
  PastLoss,
} from './client/admin/lock-admin.ts';
export type { Policy, PolicyChange, PolicyInfo, PolicyOptions, PolicyResult } from './client/admin/policies.ts';
export type { ScheduleInfo } from './client/admin/schedule-info.ts';
export type { RunScheduleOptions } from './client/admin/schedule-operations.ts';
export type { ScheduleList, SchedulesOptions } from './client/admin/schedules.ts';
export type { LoadFailure, LoadResult } from './client/bulk/bulk.ts';
export type { CheckedReplica, PartitionCheck } from './client/bulk/check.ts';
export type { ValueDigest } from './client/bulk/digest.ts';
export type { ExportedPage, ExportOptions } from './client/bulk/export.ts';
export { Client, type CloseOptions, type DrainOptions } from './client/client.ts';
export type { Entry, SwapResult } from './client/connection/reply-decoders.ts';
export type { StatusEvent } from './client/events.ts';
export { connect } from './client/index.ts';
export type { Codec } from './client/input/codecs.ts';
export type { Endpoint, HostAndPort } from './client/input/endpoints.ts';
export type { Fence } from './client/input/fence.ts';
export type { Key } from './client/input/key-buffer.ts';
export type { ConvertOptions, FullLockModeName, LockModeName, LockOptions } from './client/input/lock-options.ts';
export type { ConnectOptions, NearCacheOptions, ReadMode, RenewalMode } from './client/input/options.ts';
export type {
  DeleteOptions,
  ExpireOptions,
  HistoryOptions,
  IncrementOptions,
  LockPutOptions,
  PutOptions,
  ReadOptions,
  RequestOptions,
  SwapOptions,
  WriteOptions,
} from './client/input/request-options.ts';
export type { TlsOptions } from './client/input/tls-options.ts';
export type { LockWanted } from './client/locks/held-lock.ts';
export { LOCK_LOST_CHANNEL, type LockLoss, type LossCause } from './client/locks/held-lock.ts';
export { Lock, type ReleaseOptions } from './client/locks/lock.ts';
export { LockGroup } from './client/locks/lock-group.ts';
export { Permit, type PermitSlot } from './client/locks/permit.ts';
export { type RegisterOptions, Registration, type RegistrationEvents } from './client/locks/registration.ts';
export { Namespace } from './client/namespaces/namespace.ts';
export type { Schema } from './client/namespaces/schema.ts';
export type { NamespaceOptions } from './client/namespaces/scope.ts';
export { Barrier, type BarrierWaitOptions } from './client/recipes/barrier.ts';
export type { CachedOptions, CachedOptionsFor } from './client/recipes/cached-options.ts';
export type { DistributedItems, DistributeOptions, ItemCallback, Ownership } from './client/recipes/distribute.ts';
export type { Leader, Leadership, LeadOptions } from './client/recipes/election.ts';
export type { IdempotentOptions, IdempotentRun, Jsonified } from './client/recipes/idempotent.ts';
export { Latch, type LatchOptions, type LatchWaitOptions } from './client/recipes/latch.ts';
export type { OncePerOptions, PeriodRun } from './client/recipes/once-per.ts';
export {
  type ConsumeOptions,
  RateLimiter,
  type RateLimiterOptions,
  type RateLimitResult,
  type RateReservation,
  type RateSettlement,
  type ReceiptIfAllowed,
  type ResetTime,
  type SettleOptions,
} from './client/recipes/rate-limiter.ts';
export type { FailedRun, ScheduledRun, ScheduleOptions } from './client/recipes/schedule.ts';
export type { ManualRun, ScheduleAttempt, ScheduleHistoryEntry } from './client/recipes/schedule-state.ts';
export { type AcquireOptions, Semaphore } from './client/recipes/semaphore.ts';
export type { BatchOperation, BatchResult } from './client/requests/batch.ts';
export type { KeyVersion } from './client/requests/history.ts';
export type { RangeOptions, ScanOptions } from './client/requests/scan.ts';
export type { ScannedEntry } from './client/requests/scan-entries.ts';
export type { AtomicOperation, AtomicResult } from './client/transactions/operations.ts';
export { Transaction, type TransactionEntry, type TransactionPutOptions } from './client/transactions/transaction.ts';
export { Mirror, type MirrorEvents } from './client/watch/mirror.ts';
export {
  type ChannelMessage,
  type SubscribeOptions,
  Subscription,
  type SubscriptionUpdate,
} from './client/watch/subscription.ts';
export type {
  EventCause,
  MirrorOptions,
  ResetReason,
  WatchEvent,
  WatchOptions,
  WatchUpdate,
} from './client/watch/updates.ts';
export { Watch } from './client/watch/watch.ts';
export type {
  WebLock,
  WebLockCallback,
  WebLockInfo,
  WebLockMode,
  WebLockOptions,
  WebLockSnapshot,
} from './client/web-locks/types.ts';
export { WebLockManager } from './client/web-locks/web-lock-manager.ts';
export { type Code, type CodeInfo, codes, type DeadlockStep, ExitCode, KeyvalError, type Outcome } from './errors.ts';
export type { SharedVine } from './gossip/vine/shared-vine.ts';
export type {
  ElectionOptions,
  ElectionResult,
  KeyListener,
  KeyValues,
  QuorumOptions,
  VineChange,
  VineEvents,
  VineMember,
  VineReadyOptions,
} from './gossip/vine/types.ts';
export type {
  ClusterSummary,
  MemberFacts,
  MembersAnswer,
  NodeInCluster,
  PartitionFacts,
  PartitionState,
  RecoveryAnswer,
  ReformAnswer,
  SettingsChange,
  SickMember,
  StatusAnswer,
  TransferAnswer,
  VersionHold,
} from './protocol/cluster-facts.ts';
export type {
  CloneFacts,
  CollectionFacts,
  ConnectionFacts,
  DiskFacts,
  GossipFacts,
  HotKeyFacts,
  PlacementFacts,
  QuotaFacts,
  SpreadMs,
  StuckLockFacts,
  WorkerFacts,
} from './protocol/node-facts.ts';
