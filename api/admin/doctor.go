package admin

import (
	"context"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Doctor looks for what is wrong with the cluster. It must answer without a quorum.
type Doctor interface {
	Examine(context.Context, *adminv1.ExamineRequest) (*adminv1.ExamineResponse, error)
}
