// Package admin implements the HTTP API that every node serves on its admin port, its client, and
// goals to wait for.
//
//	GET    /v1/cluster                         Status
//	POST   /v1/cluster/members                 {"id": "4", "address": "host:port"}
//	DELETE /v1/cluster/members/{id}
//	POST   /v1/cluster/members/{id}/replace    {"id": "4", "address": "host:port"}; without id: the same id, which must not run
//	POST   /v1/cluster/members/{id}/drain
//	POST   /v1/cluster/members/{id}/undrain
//	POST   /v1/cluster/groups/{group}/transfer {"to": "2"}
//	POST   /v1/node/stop?boot=...              stops this process
//	GET    /v1/node/groups/{group}/digest      Digest of this node's replica; ?from=INDEX&wait=10s waits for an index
//	GET    /v1/node/former-stores              every FormerStore of this node; also on a standalone node
//	POST   /v1/node/former-stores/purge        PurgeRequest; returns Purged
//	GET    /v1/backups                         every Backup of the store; ?check also reads their parts
//	PUT    /v1/backups/{name}                  {"request": "..."}; the same request again changes nothing
//	DELETE /v1/backups/{name}
//	POST   /v1/repair/describe                 returns repair.Description; these routes are the methods of repair.Cluster
//	POST   /v1/repair/reclaim
//	POST   /v1/repair/objects                  repair.Query; returns repair.ObjectPage
//	POST   /v1/repair/ranges                   repair.Query; returns repair.RangePage
//	POST   /v1/repair/read                     repair.Read; returns repair.Part
//	POST   /v1/repair/read-stream              {"group": 0, "name": "...", "id": 1, "from": 0, "to": 9}; returns {"data": "..."}
//	POST   /v1/repair/put?group=0&key=...      the object's bytes; returns {"outcomes": ["stored"]}
//	POST   /v1/repair/salvage                  {"group": 0, "key": "..."}; returns {"bytes": 9}
//	POST   /v1/repair/replace                  {"group": 0, "with": [repair.Replacement]}; returns {"outcomes": [...]}
//	POST   /v1/repair/check
//	POST   /v1/repair/finish
//
// Changes of backups are answered with 202, too. NewBackups serves them, also on a standalone
// node. So does NewRepair the steps of a repair, which it answers when they are done.
//
// A membership change is answered with 202 and the new version of the member list, as soon as that
// is written. The status shows the groups' progress. Routes below /v1/node concern the process that
// receives the request. Every other request may be sent to any node, and retried. Errors are RFC
// 9457 problem documents.
//
// A request that changes something needs the cluster's admin secret as a bearer token. Guard
// refuses cross-site requests, and checks every request against the access policy.
//
// The package owns the JSON forms and the table from errors to statuses. It does
// not know how a member list or the secret is stored, or a leader found.
package admin
