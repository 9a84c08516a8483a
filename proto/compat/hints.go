package compat

import "google.golang.org/protobuf/reflect/protoreflect"

// hints are the added fields that may be sent to a release that ignores them. All other added fields are refused, so a missing
// entry causes an error during an upgrade, and never a silently ignored option.
var hints = map[protoreflect.FullName]bool{
	// The CLI also filters the response.
	"pontoon.admin.v1.ListMirrorsRequest.project":  true,
	"pontoon.admin.v1.ListRemotesRequest.project":  true,
	"pontoon.admin.v1.ListWebhooksRequest.project": true,

	// Without these, a search matches only names.
	"pontoon.admin.v1.ListProjectsRequest.description":     true,
	"pontoon.admin.v1.ListRepositoriesRequest.description": true,

	// Without this, `policy status` lists only tags.
	"pontoon.admin.v1.ListVerdictsRequest.untagged": true,

	// Without this, `region list` does not count lost layers.
	"pontoon.admin.v1.ListRegionsRequest.count_lost": true,

	// The CLI sets this by default. It applies only to entries that were added at version 10 or later.
	"pontoon.admin.v1.ApplyPolicyRequest.keep_delegated_after": true,

	// Clients set these by default. Without them, a node rejects the requests to which they apply.
	"pontoon.admin.v1.ApplyObjectsRequest.review":         true,
	"pontoon.admin.v1.ApplyObjectsRequest.skip_conflicts": true,

	// The CLI sets these by default. Without them, a node keeps the imported CLI secrets and the groups of logins.
	"pontoon.admin.v1.HarborCredential.groups_issued": true,
	"pontoon.admin.v1.HarborCredential.idle_since":    true,

	// This field is output only, and a client may send a listed object back.
	"pontoon.admin.v1.Object.stopped": true,

	// Before version 12, leftovers are kept without being counted.
	"pontoon.meta.v1.CycleCount.leftover_bytes":       true,
	"pontoon.meta.v1.CycleCount.leftover_keys":        true,
	"pontoon.meta.v1.NoteReplica.leftover_multiparts": true,
	"pontoon.meta.v1.NoteReplica.leftover_objects":    true,

	// Nodes add these details to their commands at any cluster version.
	"pontoon.meta.v1.AcmeOrder.renewal":              true,
	"pontoon.meta.v1.Actor.workload":                 true,
	"pontoon.meta.v1.Document.trouble":               true,
	"pontoon.meta.v1.Envelope.job":                   true,
	"pontoon.meta.v1.Envelope.push_time":             true,
	"pontoon.meta.v1.FollowTag.confirmed":            true,
	"pontoon.meta.v1.InitCluster.policy":             true,
	"pontoon.meta.v1.InitCluster.scrub":              true,
	"pontoon.meta.v1.PutManifest.nature":             true,
	"pontoon.meta.v1.PutReport.attachments":          true,
	"pontoon.meta.v1.PutReport.drop_documents":       true,
	"pontoon.meta.v1.ResealRemote.sealed_client_key": true,
	"pontoon.meta.v1.Scanner.failures":               true,
	"pontoon.meta.v1.Scanner.warning":                true,
	"pontoon.meta.v1.Settings.forbid_anonymous_push": true,
	"pontoon.meta.v1.Settings.forbid_public":         true,
	"pontoon.meta.v1.Settings.local_disabled":        true,
	"pontoon.meta.v1.Settings.require_totp":          true,
	"pontoon.meta.v1.Settings.security":              true,
	"pontoon.meta.v1.WebhookStep.deliveries":         true,
	"pontoon.meta.v1.WebhookStep.updated":            true,
}
