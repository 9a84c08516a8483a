package admin

import (
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/compat"
)

// prepareRequest removes the unknown fields of a request. Handlers copy parts of requests into commands, and a later release
// would evaluate such a field although it was never validated.
//
// It also rejects options that cannot be proposed at the cluster's version, so that a preview fails like the change itself.
func (i interceptor) prepareRequest(ctx context.Context, request any) error {
	m, ok := request.(proto.Message)
	if !ok {
		return nil
	}
	compat.DiscardUnknown(m)
	needsVersion := meta.CheckOptions(m, compat.Baseline) != nil
	if !needsVersion || i.ledger == nil {
		return nil
	}
	return i.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		return meta.CheckOptions(m, system.GetVersion())
	})
}

// lostOptions returns a warning for each option of a stored entry that its replacement lacks, and that an older release does not
// have. The CLI of such a release omits the option when it prints the entry, and cannot show its removal.
func lostOptions(label string, stored, next proto.Message) (warnings []string) {
	kept := compat.Options(next, compat.Baseline)
	for _, option := range compat.Options(stored, compat.Baseline) {
		if !slices.Contains(kept, option) {
			warnings = append(warnings, fmt.Sprintf("%s loses the option %q: "+
				"if you did not remove it, upgrade the client, because older releases omit it", label, option))
		}
	}
	return warnings
}

// preparedStream passes each request of a stream to prepare.
type preparedStream struct {
	connect.StreamingHandlerConn
	prepare func(request any) error
}

// Receive implements connect.StreamingHandlerConn.
func (s preparedStream) Receive(request any) error {
	if err := s.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	return s.prepare(request)
}
