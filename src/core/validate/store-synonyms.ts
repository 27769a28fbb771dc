// The synonyms of options that only a `Store` has, and of values that only it checks. The bundle of 'tetralog/client' leaves them out.

export const STORE_MEANINGS: Readonly<Record<string, string>> = {
  readOnly: 'mode',
  maxPayloadBytes: 'maxeventsize maxpayload maxpayloadsize maxeventbytes',
  segmentMaxBytes: 'segmentsize maxsegmentsize maxsegmentbytes maxfilesize',
  maxInFlightBytes: 'maxinflight maxpending maxpendingbytes highwatermark',
  compressAfterBytes: 'compress compression compressed compressafter zstd gzip',
  cacheBytes: 'cache cachesize blockcache',
  fsyncIntervalMs: 'flushinterval flushintervalms syncinterval syncintervalms',
  lockTimeoutMs: 'timeout timeoutms waitms busytimeout locktimeout',
  onProgress: 'progress',
  // Options of consumers.
  concurrency: 'parallelism parallel maxconcurrency workers',
  globalConcurrency: 'concurrency totalconcurrency maxinflight maxackpending',
  rateLimit: 'limiter rate ratelimiter throttle maxpersecond',
  max: 'limit count',
  windowMs: 'duration durationms per perms period periodms interval intervalms',
  retryDelayMs: 'backoff delay delayms retrydelay',
  due: 'dueat runat startafter schedule timer',
  afterMs: 'after delay delayms offset offsetms',
  // The durabilities that a client cannot ask for.
  sync: 'always full true',
  interval: 'everysec periodic normal',
  // Values: expected versions, durabilities and orders.
  none: 'nostream emptystream notexists new off never async false',
  exists: 'streamexists',
}
