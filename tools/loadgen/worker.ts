/**
 * The entry point of a load generator worker thread. It connects a client and waits for the main thread to start the
 * run.
 */
import { workerData } from 'node:worker_threads';
import { serve } from '../thread.ts';
import { connectTo, LoadThread, type ThreadTask } from './thread.ts';

const task = workerData as ThreadTask;
serve(new LoadThread(task, await connectTo(task.options, `${task.thread}`)));
