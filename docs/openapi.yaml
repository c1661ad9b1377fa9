openapi: 3.1.1
info:
  title: Ursula
  version: "1"
  summary: Durable streams over HTTP
  description: |
    A stream is an append-only sequence of bytes or JSON messages with its own URL. PROTOCOL.md of the Durable Streams project
    specifies the protocol. docs/reference/protocol-notes.md says what this server does where the protocol leaves a choice.
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:4437
security:
  - {}
  - token: []
tags:
  - name: streams
  - name: snapshots
    description: An application keeps its state beside the stream, so that new clients need not read all of it.
  - name: buckets
    description: |
      A bucket has streams of its own at `/{bucket}/{path}`, where `{path}` is a name, or an affinity key and a name. Each has all
      requests that one at `/v1/stream/{path}` has.

      Every path below `/v1/stream/` in this document, including those of subscriptions, also exists below a bucket's root,
      `/v1/buckets/{bucket}/stream/`. There `{path}` has any depth. `/v1/streams/` is an alias of `/v1/stream/`.
  - name: server
  - name: subscriptions
    description: Workers learn that streams have new data, by webhooks or from a stream of wakes.

paths:
  /v1/stream/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
    put:
      operationId: createStream
      tags: [streams]
      summary: Create a stream, or a fork of another one
      parameters: &createStreamParameters
        - $ref: "#/components/parameters/awareness"
        - $ref: "#/components/parameters/ifNoneMatch"
        - $ref: "#/components/parameters/close"
        - name: Stream-TTL
          in: header
          description: Seconds without use after which the stream expires.
          schema: { type: integer, minimum: 0 }
        - name: Stream-Expires-At
          in: header
          description: When the stream expires. It excludes `Stream-TTL`.
          schema: { type: string, format: date-time }
        - name: Stream-Forked-From
          in: header
          description: Path of the stream that the new one begins with.
          schema: { type: string }
        - name: Stream-Fork-Offset
          in: header
          description: Where the fork leaves its source. Without it, at the tail.
          schema: { $ref: "#/components/schemas/offset" }
        - name: Stream-Fork-Sub-Offset
          in: header
          description: So many bytes, or messages of JSON, behind `Stream-Fork-Offset`.
          schema: { type: integer, minimum: 0 }
        - name: Stream-Attrs
          in: header
          description: The first attributes of the stream, as JSON.
          schema: { type: string }
        - name: Stream-Identity
          in: header
          description: The identity of the new stream, in place of one that the server chooses. An existing stream must have it.
          schema: { $ref: "#/components/schemas/identity" }
        - name: Producer-Id
          in: header
          description: |
            Name of the writer of the body, as on an append. Only a request that creates the stream records it; after a 200, append the body
            with the same headers. It gets 400 without a first message, and on a fork.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - name: Producer-Epoch
          in: header
          description: The producer's first epoch.
          schema: { $ref: "#/components/schemas/integer" }
        - name: Producer-Seq
          in: header
          description: Number of the body in its epoch.
          schema: { type: integer, enum: [0] }
        - name: Producer-Seq-Range
          in: header
          description: In place of Producer-Seq, the first and last of several numbers that the body takes.
          schema: { type: string, pattern: "^0-[0-9]+$" }
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: &createStreamResponses
        "201":
          description: The stream was created.
          headers:
            Stream-Identity: { $ref: "#/components/headers/identity" }
            Stream-TTL:
              schema: { type: integer }
            Stream-Expires-At:
              schema: { type: string, format: date-time }
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Ignored-Parameters: { $ref: "#/components/headers/ignoredParameters" }
            Location:
              required: true
              schema: { type: string }
            Producer-Epoch:
              description: The recorded producer's epoch.
              schema: { $ref: "#/components/schemas/integer" }
            Producer-Seq:
              description: The recorded producer's last sequence number.
              schema: { $ref: "#/components/schemas/integer" }
            Warning:
              description: The path contains `/__ds/subscriptions/`, but names a stream. The text has the URL of the subscription.
              schema: { type: string }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
        "200":
          description: The stream was there, with the same settings.
          headers:
            Stream-Identity: { $ref: "#/components/headers/identity" }
            Stream-TTL:
              schema: { type: integer }
            Stream-Expires-At:
              schema: { type: string, format: date-time }
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Ignored-Parameters: { $ref: "#/components/headers/ignoredParameters" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
        "404": { $ref: "#/components/responses/missing" }
        "409": { $ref: "#/components/responses/conflict" }
        "412": { $ref: "#/components/responses/unmet" }
        default: { $ref: "#/components/responses/problem" }
    post:
      operationId: appendToStream
      tags: [streams]
      summary: Append to a stream, close it, or both
      description: An append with producer headers may be repeated. It is written once.
      parameters: &appendToStreamParameters
        - $ref: "#/components/parameters/awareness"
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/identityMatch"
        - $ref: "#/components/parameters/close"
        - name: Producer-Id
          in: header
          description: |
            Name of the writer. The three headers of a producer go together. One that begins with `__ds-tmp-` is temporary: it is
            remembered for at least 2 minutes after its last use, and has a separate limit (429 `too-many-temporary-producers`).
          schema: { type: string, minLength: 1, maxLength: 256 }
        - name: Producer-Epoch
          in: header
          description: A higher epoch shuts out earlier writers of this name.
          schema: { $ref: "#/components/schemas/integer" }
        - name: Producer-Seq
          in: header
          description: Number of this append in its epoch, from 0.
          schema: { $ref: "#/components/schemas/integer" }
        - name: Producer-Seq-Range
          in: header
          description: In place of Producer-Seq, the first and last of several numbers that this append takes.
          schema: { type: string, pattern: "^[0-9]+-[0-9]+$" }
        - name: Stream-Seq
          in: header
          description: The append is refused unless this is greater than the last one, as text.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - name: Stream-Expected-Offset
          in: header
          description: The append is refused unless the stream ends at this offset. `-1` stands for an empty stream.
          schema: { type: string }
        - name: Stream-Record-Match
          in: header
          description: The append is refused unless the stream has so many JSON messages.
          schema: { $ref: "#/components/schemas/integer" }
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: &appendToStreamResponses
        "200":
          description: New data of a producer was written.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Ignored-Headers: { $ref: "#/components/headers/ignored" }
            Stream-Ignored-Parameters: { $ref: "#/components/headers/ignoredParameters" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Producer-Epoch:
              required: true
              schema: { $ref: "#/components/schemas/integer" }
            Producer-Seq:
              required: true
              schema: { $ref: "#/components/schemas/integer" }
        "204":
          description: The data was written, or had been written before.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Ignored-Headers: { $ref: "#/components/headers/ignored" }
            Stream-Ignored-Parameters: { $ref: "#/components/headers/ignoredParameters" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
        "400": { $ref: "#/components/responses/invalid" }
        "403":
          description: Another writer has a higher epoch, or the client may not write.
          headers:
            Producer-Epoch:
              schema: { $ref: "#/components/schemas/integer" }
          content: &problem
            application/problem+json:
              schema: { $ref: "#/components/schemas/problem" }
        "404": { $ref: "#/components/responses/missing" }
        "409":
          description: The stream is closed, has another content type, does not end at `Stream-Expected-Offset`, or lacks an earlier append of this producer.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Next-Offset:
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Producer-Expected-Seq:
              schema: { $ref: "#/components/schemas/integer" }
            Producer-Received-Seq:
              schema: { $ref: "#/components/schemas/integer" }
          content: *problem
        "412":
          description: The stream has another number of messages than `Stream-Record-Match` says, another ETag than `If-Match`, or another identity than `Stream-Identity-Match`.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
          content: *problem
        default: { $ref: "#/components/responses/problem" }
    get:
      operationId: readStream
      tags: [streams]
      summary: Read a stream from an offset on, and follow it
      parameters: &readStreamParameters
        - $ref: "#/components/parameters/awareness"
        - name: offset
          in: query
          description: >-
            A `Stream-Next-Offset`, `-1` for the earliest retained message, or `now` for the tail. `snapshot` redirects to the
            stream's snapshot, which is at its offset with the suffix `_snapshot`.
          schema:
            type: string
            default: "-1"
            pattern: ^(-1|now|snapshot|[0-9]{16}_[0-9]{16}(_snapshot)?)$
        - name: live
          in: query
          description: Wait for the next data (`long-poll`), or get all that comes as Server-Sent Events (`sse`). Both need an offset. `false` is the default.
          schema: { type: string, enum: [long-poll, sse, "false"] }
        - name: timeout_ms
          in: query
          description: Most milliseconds that a long-poll waits. The server's own timeout also applies.
          schema: { $ref: "#/components/schemas/integer" }
        - name: max_bytes
          in: query
          description: Most bytes of one response, long-poll or event.
          schema: { type: integer, minimum: 1 }
        - name: record
          in: query
          description: Number of the first JSON message, or `now` for the tail. It excludes `offset`, `tail_records` and `max_bytes`.
          schema: { type: string, pattern: "^(now|[0-9]+)$" }
        - name: tail_records
          in: query
          description: Begin so many JSON messages before the tail.
          schema: { $ref: "#/components/schemas/integer" }
        - name: max_records
          in: query
          description: Most messages of a response, or of an event of an event stream, with `record` or `tail_records`.
          schema: { type: integer, minimum: 1 }
        - name: record_view
          in: query
          description: Return each message with its number, with `record` or `tail_records`.
          schema: { type: string, enum: [envelope] }
        - name: cursor
          in: query
          description: The `Stream-Cursor` of the last response, so that caches tell long-polls apart.
          schema: { type: string }
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatch"
      responses: &readStreamResponses
        "200":
          description: >-
            Data from the offset on. It is complete if `Stream-Up-To-Date` is there; otherwise read on at `Stream-Next-Offset`.
            In a bucket with `message_offsets`, State messages have `headers.offset`, and `Stream-Extensions` has `message-offsets-v1`.
          headers:
            Stream-Snapshot-Offset:
              description: The body is the snapshot at this offset, or in a bucket with `yjs` begins with it in place of trimmed updates.
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Next-Offset:
              description: Offset after the last byte of the response. An event stream has it in its control events.
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/upToDate" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Stream-Cursor: { $ref: "#/components/headers/cursor" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-First: { $ref: "#/components/headers/recordFirst" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
            Stream-Retained-Offset: { $ref: "#/components/headers/retained" }
            Stream-Compaction: { $ref: "#/components/headers/compaction" }
            Stream-Compacted-Offset: { $ref: "#/components/headers/compactedOffset" }
            Stream-Data-Content-Type:
              description: Type of the data in an event stream, after any base64 is decoded.
              schema: { type: string }
            Content-Encoding:
              description: >-
                If the request accepts gzip: on JSON and text above 1 KiB, and with `--compress-sse` on event streams for a `User-Agent` that begins with
                `Mozilla/`, `curl/` or `python-httpx/`. Each event can be decoded as soon as it arrives.
              schema: { type: string, enum: [gzip] }
            ETag:
              schema: { type: string }
          content:
            application/json:
              schema:
                anyOf:
                  - { type: array, description: The messages. }
                  - { description: "With `_snapshot`, the snapshot as it was published." }
            application/x-ndjson:
              schema: { type: string }
            application/vnd.durable-stream-records+ndjson:
              schema: { type: string }
            text/event-stream:
              schema: { type: string }
            "*/*":
              schema: { type: string }
        "204":
          description: A long-poll has waited, and there is nothing new.
          headers:
            Stream-Retained-Offset: { $ref: "#/components/headers/retained" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Up-To-Date: { $ref: "#/components/headers/upToDate" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Stream-Cursor: { $ref: "#/components/headers/cursor" }
        "304":
          description: The client has this page already.
        "307":
          description: The answer to `offset=snapshot`, or that of a Lambda function whose response is too large.
          headers:
            Location:
              description: A query with the snapshot's offset, or with `-1` if the stream has none. A function adds `live=false` to the request's query.
              required: true
              schema: { type: string }
        "400": { $ref: "#/components/responses/invalid" }
        "404": { $ref: "#/components/responses/missing" }
        "410":
          description: >-
            The offset is that of a deleted stream, of lost data, or inside a replaced fold, or the offset or record is no longer retained.
            `-1` gets this only from a trimmed stream that has a snapshot.
          headers:
            Stream-Retained-Offset: { $ref: "#/components/headers/retained" }
            Stream-Next-Offset:
              description: Where to resume. Absent if there is no stream to read.
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Record-First: { $ref: "#/components/headers/recordFirst" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
          content: *problem
        default: { $ref: "#/components/responses/problem" }
    head:
      operationId: describeStream
      tags: [streams]
      summary: Ask for the tail, the content type and the expiry of a stream
      parameters: &describeStreamParameters
        - $ref: "#/components/parameters/awareness"
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatch"
      responses: &describeStreamResponses
        "200":
          description: The stream exists.
          headers:
            Stream-Identity: { $ref: "#/components/headers/identity" }
            Stream-Created-At: { $ref: "#/components/headers/createdAt" }
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
            Stream-Closed: { $ref: "#/components/headers/closed" }
            Stream-TTL:
              schema: { type: integer }
            Stream-Expires-At:
              schema: { type: string, format: date-time }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-First: { $ref: "#/components/headers/recordFirst" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
            Stream-Digest:
              description: SHA-256 of the stream's bytes from `Stream-Digest-Start` on; of JSON, of the messages as lines.
              schema: { type: string, pattern: "^sha-256=:[A-Za-z0-9+/]{43}=:$" }
            Stream-Digest-Start:
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Retained-Offset: { $ref: "#/components/headers/retained" }
            Stream-Compaction: { $ref: "#/components/headers/compaction" }
            Stream-Compacted-Offset: { $ref: "#/components/headers/compactedOffset" }
            Stream-Snapshot-Offset:
              description: Offset of the newest snapshot, if there is one.
              schema: { $ref: "#/components/schemas/offset" }
            Stream-Snapshot-Digest:
              schema: { type: string }
            Stream-Fork-Source:
              description: URL path of a fork's source, percent-encoded, if the client may read that source. It may be deleted.
              schema: { type: string }
            Stream-Fork-Point:
              description: With `Stream-Fork-Source`, the offset in the source at which the fork leaves it, including any sub-offset.
              schema: { $ref: "#/components/schemas/offset" }
        "404":
          description: There is no such stream.
        default:
          description: An error, without a body.
    delete:
      operationId: deleteStream
      tags: [streams]
      summary: Delete a stream
      parameters: &deleteStreamParameters
        - $ref: "#/components/parameters/awareness"
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/identityMatch"
      responses: &deleteStreamResponses
        "204":
          description: The stream is gone.
          headers:
            Stream-Ignored-Headers: { $ref: "#/components/headers/ignored" }
            Stream-Ignored-Parameters: { $ref: "#/components/headers/ignoredParameters" }
        "412": { $ref: "#/components/responses/unmet" }
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/append-batch/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
    post:
      operationId: appendBatch
      tags: [streams]
      summary: Append many times with one request
      parameters: &appendBatchParameters
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/identityMatch"
      requestBody: &appendBatchRequestBody
        required: true
        description: The data of up to 512 appends, each behind its length in four bytes, most significant first. `Content-Type` is that of each.
        content:
          application/json: {}
          "*/*": {}
      responses: &appendBatchResponses
        "412": { $ref: "#/components/responses/unmet" }
        "200":
          description: All appends are stored. The array has an answer to each, in order.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
            Stream-Extensions: { $ref: "#/components/headers/extensions" }
            Stream-Record-Start: { $ref: "#/components/headers/recordStart" }
            Stream-Record-Next: { $ref: "#/components/headers/recordNext" }
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [status]
                  properties:
                    status: { type: integer }
                    stream_next_offset: { $ref: "#/components/schemas/offset" }
                    stream_closed: { type: boolean }
                    stream_record_start: { $ref: "#/components/schemas/integer" }
                    stream_record_next: { $ref: "#/components/schemas/integer" }
        "400": { $ref: "#/components/responses/invalid" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/attrs/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
    get:
      operationId: readAttributes
      tags: [streams]
      summary: Read the attributes of a stream
      parameters: &readAttributesParameters
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatch"
      responses: &readAttributesResponses
        "304":
          description: The client has these attributes already.
        "200":
          description: The attributes. Without any, an empty object.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
          content: &attributes
            application/json:
              schema: { $ref: "#/components/schemas/attributes" }
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    put:
      operationId: replaceAttributes
      tags: [streams]
      summary: Replace the attributes of a stream, also of a closed one
      parameters: &replaceAttributesParameters
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatch"
      requestBody: &replaceAttributesRequestBody
        required: true
        content: *attributes
      responses: &replaceAttributesResponses
        "204":
          description: The stream has these attributes.
          headers:
            ETag: { $ref: "#/components/headers/etag" }
        "412": { $ref: "#/components/responses/unmet" }
        "400": { $ref: "#/components/responses/invalid" }
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/snapshot/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
      - $ref: "#/components/parameters/at"
      - $ref: "#/components/parameters/record"
    put:
      operationId: publishSnapshot
      tags: [snapshots]
      summary: Publish the state of an application at an offset
      description: The newest snapshot is the only one that is kept. The request may be repeated.
      parameters: &publishSnapshotParameters
        - name: Stream-Snapshot-Match
          in: header
          description: Digest of the snapshot that this one is to replace.
          schema: { type: string }
        - name: Stream-Snapshot-Digest
          in: header
          description: Digest of this snapshot. One that has another digest is refused.
          schema: { type: string }
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: &publishSnapshotResponses
        "204":
          description: New clients get this snapshot.
          headers:
            Stream-Snapshot-Digest: { $ref: "#/components/headers/snapshotDigest" }
        "400": { $ref: "#/components/responses/invalid" }
        "404": { $ref: "#/components/responses/missing" }
        "409":
          description: The offset has another snapshot, or the newest one is not the one to be replaced.
          content: *problem
        "410":
          description: The stream does not keep what lies before the offset any more.
          content: *problem
        default: { $ref: "#/components/responses/problem" }
    get:
      operationId: readSnapshot
      tags: [snapshots]
      summary: Read the snapshot at an offset
      responses:
        "200": &readSnapshotFound
          description: The snapshot. The messages after it begin at `Stream-Next-Offset`.
          headers:
            Stream-Snapshot-Offset: { $ref: "#/components/headers/snapshotOffset" }
            Stream-Snapshot-Digest: { $ref: "#/components/headers/snapshotDigest" }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
          content:
            "*/*": {}
        "307":
          description: Without an offset, `Location` has the address of the newest snapshot.
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    delete:
      operationId: deleteSnapshot
      tags: [snapshots]
      summary: Delete a snapshot
      responses: &deleteSnapshotResponses
        "404": { $ref: "#/components/responses/missing" }
        "409":
          description: New clients need the newest snapshot. Publish another one instead.
          content: *problem
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/retention/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
      - $ref: "#/components/parameters/at"
      - $ref: "#/components/parameters/record"
    put:
      operationId: trimStream
      tags: [snapshots]
      summary: Delete what lies before an offset
      responses: &trimStreamResponses
        "204":
          description: Reads before the offset get 410.
        "404": { $ref: "#/components/responses/missing" }
        "409":
          description: No snapshot has what would be deleted.
          content: *problem
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/bootstrap/{path}:
    parameters:
      - $ref: "#/components/parameters/path"
    get:
      operationId: bootstrapStream
      tags: [snapshots]
      summary: Read the newest snapshot and all messages after it
      parameters: &bootstrapStreamParameters
        - name: after
          in: query
          description: An offset. The response then has no snapshot, and only the messages after that offset.
          schema: { type: string }
        - name: bootstrap_format
          in: query
          description: Lets the server send the multipart body as a gzip file. The first line in it has the boundary.
          schema: { type: string, enum: [gzip] }
        - name: bootstrap_messages
          in: query
          description: "Puts all messages of a JSON stream into the second part, one on each line. That part has the header `Stream-Messages: lines`."
          schema: { type: string, enum: [lines] }
      responses: &bootstrapStreamResponses
        "200":
          description: The first part is the snapshot, or empty. Each other part is a message. Follow the stream from `Stream-Next-Offset`.
          headers:
            Stream-Identity: { $ref: "#/components/headers/identity" }
            Stream-Created-At: { $ref: "#/components/headers/createdAt" }
            Stream-Retained-Offset: { $ref: "#/components/headers/retained" }
            Stream-Snapshot-Offset:
              description: Offset of the snapshot; `-1` if there is none.
              required: true
              schema: { type: string }
            Stream-Next-Offset: { $ref: "#/components/headers/next" }
          content:
            multipart/mixed: {}
            application/gzip: {}
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}:
    parameters:
      - $ref: "#/components/parameters/id"
    put:
      operationId: createSubscription
      tags: [subscriptions]
      summary: Create a subscription
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [type]
              properties:
                type: { type: string, enum: [webhook, pull-wake] }
                pattern:
                  description: Paths of streams, with `*` for one segment and `**` for any.
                  type: string
                streams:
                  type: array
                  maxItems: 1000
                  items: { type: string }
                webhook:
                  type: object
                  required: [url]
                  properties:
                    url: { type: string, format: uri, description: Each request percent-encodes its spaces and non-ASCII characters. }
                wake_stream:
                  description: Path of the stream that gets the wakes, for `pull-wake`.
                  type: string
                lease_ttl_ms: { type: integer, minimum: 1 }
                start:
                  description: With `beginning`, the data of existing streams is pending. It matters only at creation.
                  type: string
                  enum: [beginning, tail]
                description: { type: string }
      responses:
        "201":
          description: The subscription was created.
          content: &subscription
            application/json:
              schema: { $ref: "#/components/schemas/subscription" }
        "200":
          description: The subscription was there, with the same settings.
          content: *subscription
        "409":
          description: There is one with other settings.
          content: *problem
        default: { $ref: "#/components/responses/problem" }
    get:
      operationId: describeSubscription
      tags: [subscriptions]
      summary: Ask for a subscription and its acknowledged offsets
      responses:
        "200":
          description: The subscription.
          content: *subscription
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    delete:
      operationId: deleteSubscription
      tags: [subscriptions]
      summary: Delete a subscription
      responses:
        "204":
          description: The subscription is gone.
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/streams:
    parameters:
      - $ref: "#/components/parameters/id"
    post:
      operationId: addSubscribedStreams
      tags: [subscriptions]
      summary: Add streams to a subscription
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [streams]
              properties:
                streams:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items: { type: string }
      responses:
        "204":
          description: The streams belong to the subscription.
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/streams/{path}:
    parameters:
      - $ref: "#/components/parameters/id"
      - $ref: "#/components/parameters/path"
    delete:
      operationId: removeSubscribedStream
      tags: [subscriptions]
      summary: Take a stream out of a subscription
      responses:
        "204":
          description: The stream does not belong to the subscription.
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/claim:
    parameters:
      - $ref: "#/components/parameters/id"
    post:
      operationId: claimWake
      tags: [subscriptions]
      summary: Take the work of a pull-wake subscription
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [worker]
              properties:
                worker: { type: string, minLength: 1 }
                lease_ttl_ms: { type: integer, minimum: 1000, maximum: 600000, description: The length of this lease. }
                report_closes: { type: boolean, description: "Until a claim without it, a close is pending until it is acknowledged." }
                wake_id: { type: string, description: "Names the worker's current lease, to get a fresh token of it. `streams` is then empty, and nothing changes." }
      responses:
        "200":
          description: The worker has the lease until it is done, or for the time that the lease lasts.
          content:
            application/json:
              schema:
                type: object
                required: [wake_id, generation, token, streams, lease_ttl_ms]
                properties:
                  wake_id: { type: string }
                  generation: { type: integer }
                  token:
                    description: The bearer token of the requests that acknowledge or release.
                    type: string
                  streams:
                    type: array
                    items: { $ref: "#/components/schemas/claimedStream" }
                  lease_ttl_ms: { type: integer }
                  extensions:
                    description: Has `worker-v1`, which confirms that the server honours the fields of the worker extension.
                    type: array
                    items: { type: string }
                  expired: { $ref: "#/components/schemas/expiredStreams" }
        "409":
          description: There is no work, another worker has it, or `wake_id` is not the worker's lease.
          content: *problem
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/ack:
    parameters:
      - $ref: "#/components/parameters/id"
    post:
      operationId: acknowledgeWake
      tags: [subscriptions]
      summary: Say how far a claimed wake is worked off, and renew the lease
      security: &lease
        - lease: []
      requestBody: { $ref: "#/components/requestBodies/report" }
      responses:
        "200": { $ref: "#/components/responses/progress" }
        "401": { $ref: "#/components/responses/unauthenticated" }
        "409": { $ref: "#/components/responses/fenced" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/release:
    parameters:
      - $ref: "#/components/parameters/id"
    post:
      operationId: releaseWake
      tags: [subscriptions]
      summary: Give a claimed wake back
      security: *lease
      requestBody: { $ref: "#/components/requestBodies/report" }
      responses:
        "204":
          description: Another worker can claim the work.
        "401": { $ref: "#/components/responses/unauthenticated" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/subscriptions/{id}/callback:
    parameters:
      - $ref: "#/components/parameters/id"
    post:
      operationId: acknowledgeWebhook
      tags: [subscriptions]
      summary: Say how far the wake of a webhook is worked off
      security: *lease
      requestBody: { $ref: "#/components/requestBodies/report" }
      responses:
        "200": { $ref: "#/components/responses/progress" }
        "401": { $ref: "#/components/responses/unauthenticated" }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/jwks.json:
    get:
      operationId: readWebhookKeys
      tags: [subscriptions]
      summary: Read the keys that sign webhooks
      description: It needs no credential, and counts against rate limits like a read of a public stream.
      responses:
        "200":
          description: A JSON Web Key Set.
          content:
            application/jwk-set+json:
              schema:
                type: object
                required: [keys]
                properties:
                  keys: { type: array, items: { type: object } }
        default: { $ref: "#/components/responses/problem" }

  /{bucket}:
    parameters:
      - $ref: "#/components/parameters/bucket"
    put:
      operationId: createBucket
      tags: [buckets]
      summary: Create a bucket
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/bucketSettings" }
      responses:
        "201":
          description: The bucket was created.
          headers:
            Location:
              required: true
              schema: { type: string }
        "400": { $ref: "#/components/responses/invalid" }
        "409":
          description: The bucket exists.
          content: *problem
        default: { $ref: "#/components/responses/problem" }
    get:
      operationId: describeBucket
      tags: [buckets]
      summary: Ask what a bucket has, what it took, and for its settings
      responses:
        "200": &bucketDescription
          description: The bucket.
          content:
            application/json:
              schema:
                type: object
                required: [bucket_id, created_at_ms, streams, bytes, appends_total, bytes_written_total, byte_hours_total]
                properties:
                  bucket_id: { type: string }
                  created_at_ms: { type: integer }
                  streams: { type: integer }
                  bytes: { type: integer }
                  appends_total: { type: integer }
                  bytes_written_total: { type: integer }
                  byte_hours_total: { type: integer }
                  deleted_streams: { type: integer, description: Deleted streams that forks still read. Omitted if 0. }
                  metadata_bytes: { type: integer, description: Bytes of attributes and subscriptions. Omitted if 0. }
                  subscriptions: { type: integer, description: Omitted if 0. }
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    patch:
      operationId: configureBucket
      tags: [buckets]
      summary: Change settings of a bucket
      requestBody: &settingsPatch
        required: true
        content:
          application/merge-patch+json:
            schema: { $ref: "#/components/schemas/bucketSettings" }
      responses:
        "200": &allSettings
          description: All settings of the bucket.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/bucketSettings" }
        "400": { $ref: "#/components/responses/invalid" }
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    delete:
      operationId: deleteBucket
      tags: [buckets]
      summary: Delete an empty bucket, or one with its streams
      parameters:
        - name: purge
          in: query
          description: With true, the streams are deleted, too. After a 503, repeat the request.
          schema: { type: string, enum: ["true"] }
      responses:
        "204":
          description: The bucket is gone.
        "404": { $ref: "#/components/responses/missing" }
        "409":
          description: The bucket has streams.
          content: *problem
        default: { $ref: "#/components/responses/problem" }

  /{bucket}/streams:
    parameters:
      - $ref: "#/components/parameters/bucket"
    get:
      operationId: listStreamsInBucket
      tags: [buckets]
      summary: List the streams of a bucket by name, or follow all with a prefix
      parameters: &streamListParameters
        - name: live
          in: query
          description: Report the streams as events, and then their changes. Not with `after` or `limit`.
          schema: { type: string, enum: [sse] }
        - name: attrs
          in: query
          description: |
            Include the attributes of the streams that the client may read. A page then ends after 1 MiB of them. With `live`,
            a change of attributes causes an event.
          schema: { type: boolean, default: false }
        - name: usage
          in: query
          description: |
            List all streams that count toward the bucket's usage and that the client may read, including deleted ones and
            pending forks, with `stored_bytes`. A page ends after 1,000 names of forks. Not with `live` or `attrs`.
          schema: { type: boolean, default: false }
        - name: deleted
          in: query
          description: |
            Like `usage`, but list only the deleted or expired streams that forks still pin. The response
            confirms this with `"deleted": true`.
          schema: { type: boolean, default: false }
        - &prefixParameter
          name: prefix
          in: query
          description: Beginning of the names.
          schema: { type: string }
        - &afterParameter
          name: after
          in: query
          description: The `next_cursor` of the last page.
          schema: { type: string }
        - &limitParameter
          name: limit
          in: query
          schema: { type: integer, minimum: 1, maximum: 1000, default: 1000 }
      responses: &listResponses
        "200":
          description: |
            A page of the list. There are more if `has_more` is true.

            With `live=sse`, events whose data is a JSON object. `listing` and `listed` enclose a complete list: a stream that
            is not in it has been deleted. `stream` has `stream_id`, `status`, `content_type`, `next_offset`, `size`,
            `created_at_ms`, `last_write_at_ms` and, on request, `attrs` of a stream that is listed or has changed. `deleted` has `stream_id`.
          content:
            text/event-stream:
              schema: { type: string }
            application/json:
              schema:
                type: object
                required: [bucket_id, prefix, streams, has_more]
                properties:
                  bucket_id: { type: string }
                  prefix: { type: string }
                  deleted: { type: boolean, description: "True if the request has `deleted=true`, and otherwise absent." }
                  stream_count: { type: integer }
                  streams:
                    type: array
                    items:
                      type: object
                      required: [stream_id, status, content_type, tail_offset, next_offset, size, created_at_ms, last_write_at_ms]
                      properties:
                        stream_id: { type: string }
                        identity: { $ref: "#/components/schemas/identity" }
                        status:
                          description: "`deleted` and `pending`, a fork that is being created, occur only with `usage` or `deleted`."
                          type: string
                          enum: [Open, Closed, deleted, pending]
                        content_type: { type: string }
                        tail_offset:
                          description: Position of the tail in bytes. For reads, use `next_offset`.
                          type: integer
                        next_offset: { $ref: "#/components/schemas/offset" }
                        size: { type: integer, description: "Retained bytes that are not inherited. Of a deleted stream, `stored_bytes`." }
                        created_at_ms: { type: integer }
                        last_write_at_ms: { type: integer }
                        stored_bytes:
                          description: |
                            With `usage` or `deleted`, the stream's part of the bucket's `bytes`. That includes its snapshot, its
                            fold, trimmed bytes that forks pin, and its copy of what it inherits from another bucket.
                          type: integer
                        metadata_bytes: { type: integer, description: "With `usage` or `deleted`, the bytes of its attributes." }
                        expired: { type: boolean, description: "The deleted stream has expired and is in its grace period, so only its bytes count." }
                        fork_count: { type: integer, description: "With `usage` or `deleted`, the number of forks that read from it." }
                        forks:
                          description: |
                            If forks pin a deleted stream or trimmed bytes: the `stream_id` of those among the first 100 in this
                            bucket that the client may read. A fork may itself be deleted and pinned.
                          type: array
                          maxItems: 100
                          items: { type: string }
                        attrs:
                          description: With `attrs=true`, if the client may read the stream. Empty if it has no attributes.
                          type: object
                        ttl_seconds: { type: integer }
                        expires_at_ms: { type: integer }
                  next_cursor: { type: string }
                  has_more: { type: boolean }
        default: { $ref: "#/components/responses/problem" }
    post:
      operationId: followStreamsInBucket
      tags: [buckets]
      summary: Follow a list of streams of a bucket, each from its own offset
      parameters: &followParameters
        - name: live
          in: query
          required: true
          schema: { type: string, enum: [sse] }
      requestBody: &followBody
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [streams]
              additionalProperties: false
              properties:
                streams:
                  type: array
                  minItems: 1
                  maxItems: 10000
                  items:
                    type: object
                    required: [stream_id]
                    additionalProperties: false
                    properties:
                      stream_id:
                        description: The name as in a listing, without percent-encoding.
                        type: string
                      awareness:
                        description: Follows this awareness channel instead of the stream. `offset` then defaults to `now`.
                        type: string
                        minLength: 1
                        maxLength: 64
                      offset:
                        description: An offset of the stream, `-1` or `now`.
                        type: [string, "null"]
                        default: "-1"
      responses: &followResponses
        "200":
          description: |
            Events whose data is a JSON object with `stream_id`. `data` has `next_offset`, may have `content_type`, `up_to_date` and
            `closed`, and has the bytes, if any, in `messages`, `text` or `base64`. `error` ends one stream, and has the
            `status`, `code` and `detail` of a GET, and after a 410 `next_offset`. `delayed` has the same for a read that the
            server repeats. `awareness` has `awareness`, `next_offset` and, except in the first of a channel, one message in `base64`.
            A message from before the request also has `age_ms`.
          content:
            text/event-stream:
              schema: { type: string }
        default: { $ref: "#/components/responses/problem" }

  /v1/stream/__ds/streams:
    get:
      operationId: listStreams
      tags: [streams]
      summary: List the streams below `/v1/stream/` by name, or follow all with a prefix
      parameters: *streamListParameters
      responses: *listResponses
    post:
      operationId: followStreams
      tags: [streams]
      summary: Follow a list of streams below `/v1/stream/`, each from its own offset
      parameters: *followParameters
      requestBody: *followBody
      responses: *followResponses

  /v1/stream/__ds/subscriptions:
    get:
      operationId: listSubscriptions
      tags: [subscriptions]
      summary: List the subscriptions that the client may use, by id
      parameters: [*prefixParameter, *afterParameter, *limitParameter]
      responses:
        "200":
          description: A page of the list.
          content:
            application/json:
              schema:
                type: object
                required: [subscriptions, has_more]
                properties:
                  subscriptions:
                    type: array
                    items:
                      type: object
                      required: [id, type, stream_count, created_at, status]
                      properties:
                        id: { type: string }
                        type: { type: string, enum: [webhook, pull-wake] }
                        pattern: { type: [string, "null"] }
                        stream_count: { type: integer, description: The number of linked streams. }
                        webhook_origin: { type: string, description: The scheme and host of the webhook's URL. }
                        wake_stream: { type: [string, "null"] }
                        created_at: { type: string }
                        status: { type: string, enum: [active, failed] }
                        failure: { $ref: "#/components/schemas/subscriptionFailure" }
                  next_cursor: { type: string }
                  has_more: { type: boolean }
        default: { $ref: "#/components/responses/problem" }

  /v1:
    get:
      operationId: describeBuiltInBucket
      tags: [buckets]
      summary: Get the usage and the settings of the bucket behind `/v1/stream/`
      responses:
        "200": *bucketDescription
        default: { $ref: "#/components/responses/problem" }
    patch:
      operationId: configureBuiltInBucket
      tags: [buckets]
      summary: Change settings of the bucket behind `/v1/stream/`
      requestBody: *settingsPatch
      responses:
        "200": *allSettings
        default: { $ref: "#/components/responses/problem" }

  /v1/buckets:
    get:
      operationId: listBuckets
      tags: [buckets]
      summary: List the buckets by name
      parameters: [*prefixParameter, *afterParameter, *limitParameter]
      responses:
        "200":
          description: A page of the list.
          content:
            application/json:
              schema:
                type: object
                required: [buckets, has_more]
                properties:
                  buckets:
                    type: array
                    items:
                      type: object
                      required: [bucket_id, created_at_ms]
                      properties:
                        bucket_id: { type: string }
                        created_at_ms: { type: integer }
                  next_cursor: { type: string }
                  has_more: { type: boolean }
        default: { $ref: "#/components/responses/problem" }

  /{bucket}/{path}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    put:
      operationId: createStreamInBucket
      tags: [buckets]
      summary: Create a stream in a bucket
      parameters: *createStreamParameters
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: *createStreamResponses
    post:
      operationId: appendToStreamInBucket
      tags: [buckets]
      summary: Append to a stream in a bucket
      parameters: *appendToStreamParameters
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: *appendToStreamResponses
    get:
      operationId: readStreamInBucket
      tags: [buckets]
      summary: Read a stream in a bucket
      parameters: *readStreamParameters
      responses: *readStreamResponses
    head:
      operationId: describeStreamInBucket
      tags: [buckets]
      summary: Ask for the tail, the content type and the expiry of a stream in a bucket
      parameters: *describeStreamParameters
      responses: *describeStreamResponses
    delete:
      operationId: deleteStreamInBucket
      tags: [buckets]
      summary: Delete a stream in a bucket
      parameters: *deleteStreamParameters
      responses: *deleteStreamResponses

  /v1/buckets/{bucket}/stream/{path}:
    description: The root of a bucket. All routes below `/v1/stream/__ds/` are below its `__ds/` too, for this bucket alone.
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    put:
      operationId: createStreamAtRoot
      tags: [buckets]
      summary: Create a stream with a path of any depth in a bucket
      parameters: *createStreamParameters
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: *createStreamResponses
    post:
      operationId: appendToStreamAtRoot
      tags: [buckets]
      summary: Append to a stream below the root of a bucket
      parameters: *appendToStreamParameters
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: *appendToStreamResponses
    get:
      operationId: readStreamAtRoot
      tags: [buckets]
      summary: Read a stream below the root of a bucket
      parameters: *readStreamParameters
      responses: *readStreamResponses
    head:
      operationId: describeStreamAtRoot
      tags: [buckets]
      summary: Ask for the tail, the content type and the expiry of a stream below the root of a bucket
      parameters: *describeStreamParameters
      responses: *describeStreamResponses
    delete:
      operationId: deleteStreamAtRoot
      tags: [buckets]
      summary: Delete a stream below the root of a bucket
      parameters: *deleteStreamParameters
      responses: *deleteStreamResponses

  /{bucket}/{path}/append-batch:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    post:
      operationId: appendBatchInBucket
      tags: [buckets]
      summary: Append many times with one request in a bucket
      parameters: *appendBatchParameters
      requestBody: *appendBatchRequestBody
      responses: *appendBatchResponses

  /{bucket}/{path}/attrs:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    get:
      operationId: readAttributesInBucket
      tags: [buckets]
      summary: Read the attributes of a stream in a bucket
      parameters: *readAttributesParameters
      responses: *readAttributesResponses
    put:
      operationId: replaceAttributesInBucket
      tags: [buckets]
      summary: Replace the attributes of a stream in a bucket
      parameters: *replaceAttributesParameters
      requestBody: *replaceAttributesRequestBody
      responses: *replaceAttributesResponses

  /{bucket}/{path}/retention:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
      - $ref: "#/components/parameters/record"
    put:
      operationId: trimStreamAtRecordInBucket
      tags: [buckets]
      summary: Delete the JSON messages before a number from a stream in a bucket
      responses:
        "204":
          description: Reads of them get 410.
        default: { $ref: "#/components/responses/problem" }

  /{bucket}/{path}/snapshot:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    put:
      operationId: publishSnapshotAtRecordInBucket
      tags: [buckets]
      summary: Publish the state of an application after so many JSON messages of a stream in a bucket
      parameters:
        - $ref: "#/components/parameters/record"
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses:
        "204":
          description: New clients get this snapshot.
          headers:
            Stream-Snapshot-Digest: { $ref: "#/components/headers/snapshotDigest" }
        default: { $ref: "#/components/responses/problem" }
    get:
      operationId: findSnapshotInBucket
      tags: [buckets]
      summary: Find the newest snapshot of a stream in a bucket
      responses:
        "307":
          description: "`Location` has its address."
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }

  /{bucket}/{path}/snapshot/{offset}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
      - $ref: "#/components/parameters/offset"
    put:
      operationId: publishSnapshotInBucket
      tags: [buckets]
      summary: Publish the state of an application at an offset of a stream in a bucket
      parameters: *publishSnapshotParameters
      requestBody: { $ref: "#/components/requestBodies/data" }
      responses: *publishSnapshotResponses
    get:
      operationId: readSnapshotInBucket
      tags: [buckets]
      summary: Read the snapshot at an offset of a stream in a bucket
      responses:
        "200": *readSnapshotFound
        "404": { $ref: "#/components/responses/missing" }
        default: { $ref: "#/components/responses/problem" }
    delete:
      operationId: deleteSnapshotInBucket
      tags: [buckets]
      summary: Delete a snapshot of a stream in a bucket
      responses: *deleteSnapshotResponses

  /{bucket}/{path}/retention/{offset}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
      - $ref: "#/components/parameters/offset"
    put:
      operationId: trimStreamInBucket
      tags: [buckets]
      summary: Delete what lies before an offset of a stream in a bucket
      responses: *trimStreamResponses

  /{bucket}/{path}/bootstrap:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/path"
    get:
      operationId: bootstrapStreamInBucket
      tags: [buckets]
      summary: Read the newest snapshot of a stream in a bucket, and all messages after it
      parameters: *bootstrapStreamParameters
      responses: *bootstrapStreamResponses

  /{bucket}/{affinity}/$transaction:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - name: affinity
        in: path
        required: true
        schema: { type: string }
    post:
      operationId: appendTogether
      tags: [buckets]
      summary: Append to several streams of an affinity key, or to none
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [operations]
              properties:
                operations:
                  type: array
                  minItems: 1
                  maxItems: 64
                  items:
                    type: object
                    required: [stream, content_type, payload_base64]
                    properties:
                      stream: { type: string }
                      content_type: { type: string }
                      payload_base64: { type: string }
                      close_after: { type: boolean }
                      stream_seq: { type: string }
                      if_match: { type: string }
                      identity_match: { $ref: "#/components/schemas/identity" }
                      record_match: { $ref: "#/components/schemas/integer" }
                      producer:
                        type: object
                        required: [producer_id, producer_epoch, producer_seq]
                        properties:
                          producer_id: { type: string }
                          producer_epoch: { $ref: "#/components/schemas/integer" }
                          producer_seq: { $ref: "#/components/schemas/integer" }
      responses:
        "200":
          description: An answer to each operation, in order. All were carried out.
          content:
            application/json:
              schema: { type: array, items: { type: object, required: [status] } }
        "400": { $ref: "#/components/responses/invalid" }
        "404":
          description: A stream does not exist, and nothing was appended.
          content: *problem
        "409":
          description: A stream refuses its append, or only some operations are repeats. Nothing was appended.
          content: *problem
        default: { $ref: "#/components/responses/problem" }

  /v1/openapi.yaml:
    get:
      operationId: describeServer
      tags: [server]
      summary: Read this description
      responses:
        "200":
          description: A document of OpenAPI 3.1.
          content:
            application/yaml:
              schema: { type: object, required: [openapi, paths] }

components:
  securitySchemes:
    token:
      description: With `--auth tokens` or `--auth jwt`. docs/operate/access.md has more.
      type: http
      scheme: bearer
    lease:
      description: The token of the claim or of the webhook.
      type: http
      scheme: bearer

  parameters:
    awareness:
      name: awareness
      in: query
      description: |
        Addresses the stream's awareness channel of this name, with the stream's permissions, and never changes the stream.
        POST sends one message of at most 64 KiB and any content type (204). GET and HEAD work as on a binary stream, from any offset.
        PUT, without a body, gets 201, or 200 for a known channel. DELETE drops the retained messages, or gets 404 for an unknown channel.
        Messages are kept only in memory, and may be lost. Responses have `awareness-v1` in `Stream-Extensions`, and are never cached.
      schema: { type: string, minLength: 1, maxLength: 64 }
    ifMatch:
      name: If-Match
      in: header
      description: The request gets 412 unless the current ETag is in this list. Weak ETags never match.
      schema: { type: string }
    identityMatch:
      name: Stream-Identity-Match
      in: header
      description: The request gets 412 with the code `identity-mismatch` unless the stream has this identity.
      schema: { $ref: "#/components/schemas/identity" }
    ifNoneMatch:
      name: If-None-Match
      in: header
      description: If the current ETag is in this list, or it is `*`, a read gets 304 and a write gets 412.
      schema: { type: string }
    record:
      name: record
      in: query
      description: Instead of an offset, the number of JSON messages before it.
      schema: { $ref: "#/components/schemas/integer" }
    at:
      name: offset
      in: query
      schema: { $ref: "#/components/schemas/offset" }
    bucket:
      name: bucket
      in: path
      required: true
      schema: { type: string, pattern: "^[a-z0-9_-]{4,64}$" }
    offset:
      name: offset
      in: path
      required: true
      schema: { $ref: "#/components/schemas/offset" }
    path:
      name: path
      in: path
      required: true
      description: Path of a stream. It may contain slashes, encoded or not, and does not begin with `__ds`.
      schema: { type: string, minLength: 1 }
    id:
      name: id
      in: path
      required: true
      schema: { type: string, minLength: 1 }
    close:
      name: Stream-Closed
      in: header
      description: With `true`, the stream takes no more appends after this one.
      schema: { type: string }

  requestBodies:
    data:
      description: Bytes of any type, or with `application/json` a message or an array of messages.
      content:
        application/json: {}
        "*/*": {}
    report:
      required: true
      content:
        application/json:
          schema:
            type: object
            required: [wake_id, generation]
            properties:
              wake_id: { type: string }
              generation: { type: integer }
              token: { type: string, description: Ignored. The token belongs in `Authorization`. }
              acks:
                type: array
                maxItems: 20000
                items:
                  type: object
                  required: [stream, offset]
                  properties:
                    stream: { type: string }
                    offset: { $ref: "#/components/schemas/offset" }
                    closed: { type: boolean, description: The close is handled too. Valid only at the tail of a closed stream. }
              done: { type: boolean }
              attempts:
                description: Only in an ack. Each replaces the attempt of its stream, after the acks, if `offset` is the cursor. They count toward the limit of acks.
                type: array
                items:
                  allOf:
                    - $ref: "#/components/schemas/attempt"
                    - type: object
                      required: [stream, offset]
                      properties:
                        stream: { type: string }
                        offset: { $ref: "#/components/schemas/offset" }
              list:
                description: Only in an ack without `done`. Asks for work, and says that the running attempts are all streams that the worker handles.
                type: boolean
              keep_skipped:
                description: Only in an ack with `done`. Streams that have only skipped bytes stay pending until they are acknowledged.
                type: boolean

  headers:
    etag:
      description: The version of the stream, or of its attributes, for `If-Match`.
      schema: { type: string }
    identity:
      description: Tells the stream from earlier and later ones of its name.
      schema: { $ref: "#/components/schemas/identity" }
    createdAt:
      description: When the stream was created, with milliseconds. A restore keeps it, and a copy has its own.
      schema: { type: string, format: date-time }
    ignored:
      description: >-
        Headers of the request that had no effect: those that apply only when a stream is created, and a producer's
        `Stream-Closed` in a bucket with `yjs`.
      schema: { type: string }
    ignoredParameters:
      description: Query parameters of the request that have an effect only on reads.
      schema: { type: string }
    next:
      description: Offset after the last byte. Read on from there.
      required: true
      schema: { $ref: "#/components/schemas/offset" }
    closed:
      description: The stream has ended, and so has this reader.
      schema: { type: string, const: "true" }
    upToDate:
      description: There was nothing newer when the response was made.
      schema: { type: string, const: "true" }
    cursor:
      schema: { type: string }
    retained:
      description: The earliest offset that the stream retains. A successful read has it only with offset `-1`.
      schema: { $ref: "#/components/schemas/offset" }
    compaction:
      description: Whether the rows of a State stream fitted into its last fold. A read has it only with offset `-1`.
      schema: { type: string, enum: [active, too-large] }
    compactedOffset:
      description: Where the fold of a State stream ends. A read from `-1` returns the fold, and then the messages from here on.
      schema: { $ref: "#/components/schemas/offset" }
    snapshotOffset:
      required: true
      schema: { $ref: "#/components/schemas/offset" }
    snapshotDigest:
      description: SHA-256 of the content type and the content.
      required: true
      schema: { type: string }
    extensions:
      description: Extensions that apply to the stream, with commas between them.
      schema: { type: string }
    recordFirst:
      description: Number of the first JSON message that is kept.
      schema: { $ref: "#/components/schemas/integer" }
    recordStart:
      description: Number of the first JSON message of this request or response.
      schema: { $ref: "#/components/schemas/integer" }
    recordNext:
      description: Number behind the last one. HEAD says how many JSON messages the stream has.
      schema: { $ref: "#/components/schemas/integer" }

  responses:
    unmet:
      description: The condition does not hold, and nothing has changed.
      headers:
        ETag: { $ref: "#/components/headers/etag" }
      content: *problem
    problem:
      description: An error.
      content: *problem
    invalid:
      description: >-
        The request is invalid, and has changed nothing. In a bucket with `yjs`, so is binary data that is not whole updates,
        each after its length (`invalid-update`).
      content: *problem
    missing:
      description: There is no such thing.
      content: *problem
    conflict:
      description: It exists with other settings.
      content: *problem
    unauthenticated:
      description: The token is missing, expired, or not the one of this subscription.
      content: *problem
    fenced:
      description: The lease has passed to another worker, or an offset is not one of the stream.
      content: *problem
    progress:
      description: The report was accepted.
      content:
        application/json:
          schema:
            type: object
            required: [ok, next_wake]
            properties:
              ok: { type: boolean }
              next_wake:
                description: The lease has ended and another wake was issued, because work is pending.
                type: boolean
              stale:
                description: The streams whose attempts were not recorded, because they are gone or have another cursor.
                type: array
                items: { type: string }
              streams:
                description: For `list`. The pending streams that are not running and wait for no retry. Those with and without an attempt alternate, each kind the longest waiting first.
                type: array
                maxItems: 1000
                items: { $ref: "#/components/schemas/claimedStream" }
              expired: { $ref: "#/components/schemas/expiredStreams" }
              failure: { $ref: "#/components/schemas/subscriptionFailure" }

  schemas:
    expiredStreams:
      description: With the worker extension. Streams that have expired with unacknowledged data and were not running. Only the request that finds an expiry names it.
      type: array
      maxItems: 1000
      items:
        type: object
        required: [path, skipped_bytes]
        properties:
          path: { type: string }
          skipped_bytes: { type: integer }
    identity: { type: string, pattern: "^[A-Za-z0-9_-]{1,64}$" }
    offset:
      description: A position in a stream. Compare offsets as text, and send them back as they came.
      type: string
      pattern: ^[0-9]{16}_[0-9]{16}$
    integer:
      type: integer
      minimum: 0
      maximum: 9007199254740991
    problem:
      description: A problem document (RFC 9457).
      type: object
      required: [type, title, status]
      properties:
        type: { type: string }
        title: { type: string }
        status: { type: integer }
        code:
          description: Name of the error, such as `stream-closed`. It does not change.
          type: string
        detail:
          description: A sentence for people. It may change.
          type: string
        error:
          description: For Yjs clients, on awareness channels, on streams of a bucket with `yjs`, and in any stream's 401, 403 of the policy, or 405. Errors of subscriptions have their own codes here.
          type: object
          properties:
            code: { type: string }
            message: { type: string }
    bucketSettings:
      description: What a bucket wants of its streams. `null` removes a setting. docs/use/extensions.md has their meaning.
      type: object
      additionalProperties: false
      properties:
        ttl_seconds: &limit { type: [integer, "null"], minimum: 1, maximum: 9007199254740991 }
        keep_bytes: *limit
        keep_days: *limit
        max_streams: *limit
        max_bytes: *limit
        public_read: &switch { type: [boolean, "null"] }
        message_offsets: *switch
        compact_state: *switch
        yjs: *switch
    attributes:
      description: What an application notes about a stream, 16 KiB at most. Any other field gets 400.
      type: object
      properties:
        title: { type: string }
        metadata: { type: object }
    subscription:
      type: object
      required: [id, subscription_id, type, pattern, streams, wake_stream, lease_ttl_ms, created_at, status]
      properties:
        id: { type: string }
        subscription_id: { type: string }
        type: { type: string, enum: [webhook, pull-wake] }
        pattern: { type: [string, "null"] }
        streams:
          type: array
          items:
            type: object
            required: [path, link_type, acked_offset]
            properties:
              path: { type: string }
              link_type: { type: string }
              acked_offset: { $ref: "#/components/schemas/offset" }
              pending_bytes: { type: integer, description: Present only for a pending stream. May be 0. }
              pending_since: { type: string, format: date-time, description: The stream's oldest work has waited at least since then. }
              attempt: { $ref: "#/components/schemas/attempt" }
        start: { type: string, enum: [beginning], description: Only in the response that creates the subscription. }
        webhook:
          type: object
          required: [url, signing]
          properties:
            url: { type: string }
            signing:
              type: object
              required: [alg, kid, jwks_url]
              properties:
                alg: { type: string }
                kid: { type: string }
                jwks_url: { type: string }
        wake_stream: { type: [string, "null"] }
        lease_ttl_ms: { type: integer }
        created_at: { type: string, format: date-time }
        status: { type: string, enum: [active, failed] }
        failure: { $ref: "#/components/schemas/subscriptionFailure" }
        description: { type: string }
        holder: { type: string, description: The worker that has the lease. }
        skipped_bytes: { type: integer, description: How many bytes were ever trimmed or expired before they were acknowledged. Absent if none. }
        backlog:
          description: The pending work, in at most 10,000 streams. Absent if their tails cannot be read within a second.
          type: object
          required: [streams, bytes]
          properties:
            streams: { type: integer }
            bytes: { type: integer }
            since: { type: string, format: date-time, description: Some of the work is at least so old. }
    claimedStream:
      type: object
      required: [path, link_type, acked_offset, tail_offset, has_pending]
      properties:
        path: { type: string }
        link_type: { type: string }
        acked_offset: { $ref: "#/components/schemas/offset" }
        tail_offset: { $ref: "#/components/schemas/offset" }
        has_pending: { type: boolean }
        skipped_bytes: { type: integer, description: How many bytes were trimmed before they were acknowledged. Absent if none. }
        closed: { type: boolean, description: Absent if the stream is open. }
        attempt: { $ref: "#/components/schemas/attempt" }
    attempt:
      description: What workers have recorded about the work at a stream's cursor. Zero values are omitted.
      type: object
      properties:
        count: { type: integer, minimum: 0 }
        crashes: { type: integer, minimum: 0 }
        running: { type: boolean }
        retry_in_ms: { type: integer, minimum: 0, description: The stream is not listed for so long. At most an hour counts. }
        error: { type: string, description: Cut to 256 bytes. }
    subscriptionFailure:
      description: Why the status of a subscription is `failed`.
      type: object
      required: [code, message]
      properties:
        code:
          type: string
          examples: [webhook_failed, wake_stream_missing, wake_stream_closed, wake_stream_not_json, wake_stream_full, wake_stream_unavailable, stream_limit, unavailable]
        message: { type: string }
        reason:
          description: The class of a webhook's last error.
          type: string
          examples: [http_status, timeout, lease_expired, no_address, connection_refused, connection_failed, tls_failed, invalid_response, not_sent]
        http_status: { type: integer, description: The status with which the webhook's receiver answered. }
