package audit

// defaultAdminActions is used if no admin actions are configured. It keeps released callers working, and needs no new entries.
var defaultAdminActions = []string{
	"admin.read", "audit.read", "audit.verify", "cluster.transfer", "gc.adopt", "gc.giveup", "gc.verify", "mirror.verify",
	"node.leave", "remote.check", "snapshot.read", "webhook.test",
}

// Actions is ActionsWith for the default admin actions.
func Actions() []string { return ActionsWith(nil) }
