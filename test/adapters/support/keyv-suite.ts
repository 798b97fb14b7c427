/** Keyv's own tests for storage adapters. keyv.slow.test.ts runs this file with vitest and provides the node. */
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import Keyv from 'keyv';
import * as vitest from 'vitest';
import { KeyvalStore } from '../../../src/adapters/keyv.ts';
import { connect } from '../../../src/client.ts';

const kv = await connect();
vitest.afterAll(() => kv.close());
const store = (): KeyvalStore => new KeyvalStore(kv);

keyvTestSuite(vitest, Keyv, store);
keyvIteratorTests(vitest, Keyv, store);
