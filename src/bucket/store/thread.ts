// The worker thread that talks to a bucket.
import { workerData } from 'node:worker_threads'
import { parent } from '../../threads/parent-thread.js'
import type { BucketLocation } from '../location.js'
import { BucketService } from './service.js'

new BucketService(parent, workerData as BucketLocation)
