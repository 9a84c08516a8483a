package verification

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// statusTimeout is how long a status waits for the leader.
	statusTimeout = 500 * time.Millisecond
	// verifyPoll is how often Verify asks the leader, and leaderTimeout is how long it continues without a response.
	verifyPoll, leaderTimeout = 250 * time.Millisecond, 30 * time.Second
)

// Service gives every node the results of the leader's Job. It is safe for concurrent use.
type Service struct {
	checkupv1.UnimplementedVerificationServiceServer
	// Leader returns a connection to the leader, if that is another node.
	Leader func() (grpc.ClientConnInterface, error)
	job    atomic.Pointer[Job]
}

// Lead runs a Job until ctx is canceled or the stores change.
func (s *Service) Lead(ctx context.Context, cfg Config) error {
	j := New(cfg)
	s.job.Store(j)
	defer s.job.CompareAndSwap(j, nil)
	return j.Run(ctx)
}

// GetVerification implements VerificationService.
func (s *Service) GetVerification(ctx context.Context, req *checkupv1.GetVerificationRequest) (*checkupv1.GetVerificationResponse, error) {
	j := s.job.Load()
	if j == nil {
		return nil, status.Error(codes.Unavailable, "this node does not run the verification")
	}
	out := &checkupv1.GetVerificationResponse{Requested: req.GetRequested()}
	if req.GetRequested() == nil || req.GetRequested().AsTime().After(time.Now()) { // The previous leader's clock may be ahead.
		out.Requested = timestamppb.Now()
	}
	if req.GetVerify() && (j.cfg.storesChanged(ctx) || !j.request(out.GetRequested().AsTime())) {
		return out, nil
	}
	var err error
	out.Result, err = j.report(ctx)
	return out, err
}

func (s *Service) ask(ctx context.Context, req *checkupv1.GetVerificationRequest, timeout time.Duration) (
	*checkupv1.GetVerificationResponse, error,
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if s.job.Load() != nil {
		return s.GetVerification(ctx, req)
	}
	conn, err := s.Leader()
	if err != nil {
		return nil, err
	}
	return checkupv1.NewVerificationServiceClient(conn).GetVerification(ctx, req)
}

// Status returns the current protection, without the loss of a node. Without a response from the leader, no loss is survivable.
func (s *Service) Status(ctx context.Context) *adminv1.Protection {
	res, err := s.ask(ctx, &checkupv1.GetVerificationRequest{}, statusTimeout)
	if err == nil {
		return res.GetResult().GetProtection()
	}
	l := notChecked("unknown, because no leader has responded", "repeat `pontoon status`")
	if status.Code(err) == codes.Unimplemented {
		l.Detail, l.Advice = "not verified, because the leader runs an earlier release", "upgrade all nodes"
	}
	return &adminv1.Protection{Losses: []*adminv1.Loss{asLoss(lossOfDisks, l, ""), asLoss(lossOfBucket, l, ""), asLoss(lossOfSite, l, "")}}
}

// Verify runs all checks on the leader, also if that changes, and calls waiting meanwhile. The result lacks the loss of a node.
func (s *Service) Verify(ctx context.Context, waiting func() error) (*adminv1.VerifyProtectionResponse, error) {
	req := &checkupv1.GetVerificationRequest{Verify: true}
	for responded := time.Now(); ; {
		res, err := s.ask(ctx, req, callTimeout)
		switch {
		case err == nil && res.GetResult() != nil:
			return res.GetResult(), nil
		case err == nil:
			responded, req.Requested = time.Now(), res.GetRequested()
		case status.Code(err) == codes.Unimplemented:
			return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
				"the leader runs an earlier release: upgrade it first")
		case time.Since(responded) > leaderTimeout:
			return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "verify on the leader: %v", err)
		}
		if err := waiting(); err != nil {
			return nil, err
		}
		if !pace.Sleep(ctx, verifyPoll) {
			return nil, context.Cause(ctx)
		}
	}
}
