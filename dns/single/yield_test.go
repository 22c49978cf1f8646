package single

import (
	"math/rand/v2"
	"testing"
	"time"
)

// A newcomer's claim loses even if its clock is a year behind. That of a host which returns keeps its rank.
func TestYield(t *testing.T) {
	early := time.Unix(1.8e9, 0)
	claim := func(host int, now time.Time) (*Core, Effects) {
		c := New(Config{Name: nameOf(host), Incarnation: 1, Rand: rand.NewPCG(1, 1)})
		return c, c.Step(now, Want{Claim: db("db"), Starting: true})
	}
	for _, returns := range []bool{false, true} {
		_, theirs := claim(0, early.AddDate(1, 0, 0))
		newcomer, own := claim(1, early)
		if returns {
			theirs.Save[nameOf(1)] = own.Save[nameOf(1)]
		}
		got := newcomer.Step(early, Yield{Theirs: theirs.Save}).Publish.Own["db"]
		if got.Copy == returns {
			t.Errorf("returns: %v; the claim is %+v", returns, got)
		}
	}
}
