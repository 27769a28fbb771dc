// The worker thread that talks to a bucket.
import { workerData } from 'node:worker_threads'
import type { BucketLocation } from '../../bucket/location.js'
import { parent } from '../parent-thread.js'
import { BucketService } from './service.js'

new BucketService(parent, workerData as BucketLocation)
