/** Keyv's own tests for storage adapters. keyv.slow.test.ts runs this file with vitest and provides the node. */
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import type Keyv6 from 'keyv';
import Keyv5 from 'keyv5';
import * as vitest from 'vitest';
import { KeyvalStore } from '../../../src/adapters/keyv.ts';
import { connect } from '../../../src/client.ts';

// The suite is written for Keyv 5, but its types refer to the installed package 'keyv'.
const Keyv = Keyv5 as unknown as typeof Keyv6;
const kv = await connect();
vitest.afterAll(() => kv.close());
const store = (): KeyvalStore => new KeyvalStore(kv);

keyvTestSuite(vitest, Keyv, store);
keyvIteratorTests(vitest, Keyv, store);
