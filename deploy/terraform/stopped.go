package main

import (
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// stoppedAttribute is computed, and always planned as null. A stopped object therefore gets an update, which restarts it.
const (
	stoppedAttribute = "stopped"
	docStopped       = "Why the object has stopped, or null. The next apply restarts it with the provider's permissions."
)

// canStop reports whether objects of the kind run with their creator's permissions.
func (k kind) canStop() bool { return k.id == mirrorKind.id || k.id == webhookKind.id }

func (k kind) setStopped(v values, reason string) {
	switch {
	case !k.canStop():
	case reason == "":
		v[stoppedAttribute] = tftypes.NewValue(tftypes.String, nil)
	default:
		v[stoppedAttribute] = textValue(reason)
	}
}

// refreshStopped records in the state whether an object has stopped, and warns if it has.
func (r *objectResource) refreshStopped(state values, stored *adminv1.Object, diags *diag.Diagnostics) {
	r.kind.setStopped(state, stored.GetStopped())
	if stored.GetStopped() != "" {
		r.warn(diags, stored.GetName(), r.typeName()+" "+stored.GetName()+" has stopped: "+stored.GetStopped()+". "+
			"If an apply does not restart it, run `pontoon user hand-over NAME --to ADMIN` for its creator")
	}
}
