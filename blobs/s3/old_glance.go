package s3

import "context"

// Glance answers at most n keys from the root directory on, whoever wrote them.
func (o *Old) Glance(ctx context.Context, n int) (keys []string, err error) {
	for object, err := range o.s.list(ctx, "", "", func(string) error { return nil }) {
		if err != nil || len(keys) == n {
			return keys, err
		}
		keys = append(keys, object.Key)
	}
	return keys, nil
}
