/**
 * The `keyval/testing` entry point. `testCluster` gives unit tests a cluster whose clock they advance,
 * `simulate` runs application code against a deterministic simulation of a cluster,
 * and `judgeHistory` checks a recorded history of client operations for linearizability.
 */
export { type JudgeOptions, judgeHistory, type Verdict, type Violation } from './checkers/index.ts';
export { type Fault, type FaultKind, faultKinds } from './cluster/faults.ts';
export { type SimulatedCluster, type SimulateOptions, type SimulationResult, simulate } from './simulate.ts';
export { type TestCluster, type TestClusterOptions, testCluster } from './unit/test-cluster.ts';
export type { Breach } from './world/world.ts';
