package admin

import (
	"context"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Doctor diagnoses problems of the cluster. It must respond without a quorum.
type Doctor interface {
	Examine(context.Context, *adminv1.ExamineRequest) (*adminv1.ExamineResponse, error)
}
