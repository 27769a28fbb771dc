// Serving a store to other processes and machines.

/** The options of {@link Store.serve}. */
export interface ServeOptions {
  /**
   * The address to listen on. Any address other than loopback requires `tls`, or else `insecure`.
   * Default: `127.0.0.1` and `::1`.
   */
  readonly host?: string | undefined
  /** The port to listen on. With 0, the system picks a free one. Default: 2113. */
  readonly port?: number | undefined
  /**
   * Enables TLS. `cert` and `key` are the paths of the certificate chain and its private key, in PEM. If you also set
   * the path `ca`, only clients with a certificate from that authority can connect (mTLS). The files are reloaded when
   * they change.
   */
  readonly tls?:
    | { readonly cert: string; readonly key: string; readonly ca?: string | undefined }
    | undefined
  /**
   * The path of the token file. Each line has a permission, a token and a name, as in `append Zk3v… shop`. The file
   * is reloaded when it changes.
   */
  readonly tokens?: string | undefined
  /**
   * Accepts signed tokens (JWT). Set `secret`, or `jwks` with `issuer` and `audience`, or both.
   */
  readonly jwt?:
    | {
        /** The path of a file with the secret for HS256. */
        readonly secret?: string | undefined
        /** The path or URL of an identity provider's key set. Requires `issuer` and `audience`. */
        readonly jwks?: string | undefined
        /** The `iss` that the provider's tokens must have, or a list of accepted values. */
        readonly issuer?: string | readonly string[] | undefined
        /** The accepted `aud`, or a list of them. For a token without `aud`, its `client_id` is checked. */
        readonly audience?: string | readonly string[] | undefined
        /**
         * The claim that holds the token's permission. It may be a path such as `app_metadata.tetralog`. Default:
         * `tetralog`.
         */
        readonly claim?: string | undefined
        /**
         * The permission, for the whole store, of a token that is signed with `secret` and lacks the claim `tetralog`, as
         * EventfoldDB's tokens do. By default, such a token is refused.
         */
        readonly defaultRight?: 'read' | 'append' | undefined
      }
    | undefined
  /**
   * The origins whose web pages may call the server with a bearer token (CORS), such as `https://app.example.org` or
   * `capacitor://localhost`.
   */
  readonly origins?: readonly string[] | undefined
  /**
   * What validates the appends and imports of all clients. Default: the store's own schemas, which run in the program's
   * thread. The path of a module whose default export has a schema for each fact makes the server load that into its own
   * thread. `false` validates nothing.
   */
  readonly schemas?: string | URL | false | undefined
  /** The store's name in the web console, such as `staging`. It is visible without a token. */
  readonly name?: string | undefined
  /**
   * Lets callers without a token read and append everything. KurrentDB's clients need this, because they send no
   * credentials without TLS. It cannot be combined with `tokens` or `jwt`. Default: `false`.
   */
  readonly anonymous?: boolean | undefined
  /** Allows a `host` other than loopback without TLS, or with `anonymous`. Default: `false`. */
  readonly insecure?: boolean | undefined
}

/** A running server. */
export interface Serving {
  /** The server's address, such as `http://localhost:2113`. */
  readonly url: string
  /**
   * A generated token with `admin` permission. It is kept in the file `.token` in the store's directory, so it survives a
   * restart. It lasts only until the server stops if you set `tokens` or `jwt`, or if the store is read-only, protected or
   * in memory.
   */
  readonly token: string
  /** A link that opens the web console, and signs it in as `admin` until the server stops. It works once. */
  readonly signInUrl: string
  /** When the unused link expires, which is an hour after the start. */
  readonly signInExpiresAt: Date
  /** Stops accepting requests, waits for running ones, and ends open streams. The store stays open. */
  close(): Promise<void>
}
