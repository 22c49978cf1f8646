package names

import (
	"cmp"
	"context"
	"time"

	"weave.example/weave/internal/util/failure"
)

// repairTimeout limits one attempt of repair, which may find its container in use.
const repairTimeout = time.Second

// repair records the result of a task whose failure must not keep a container off the network. After a failure it calls do with the
// container held, until that succeeds or the container has left. text says what the container lacks.
func (g *Registrar) repair(id, name, text string, result error, do func(context.Context) error) {
	failure.Retry(context.Background(), g.Log, result, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
		defer cancel()
		release, err := g.Records.Hold(ctx, id)
		if err != nil {
			return result
		}
		defer release()
		if record, known := g.Records.Get(id); !known || !g.Ports.Has(cmp.Or(record.Owner, id)) {
			return nil
		}
		return do(ctx)
	}, "a container "+text, "container", name)
}
