package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/dchest/siphash"
)

// ruleID identifies a rule in a job's record, which has no room for the names.
func ruleID(r *Rule) uint64 { return siphash.Hash(0, 0, []byte(r.Name)) }

// An obstacle says why a rule is not restored.
type obstacle struct {
	withheld bool
	reason   string
}

// restoreRules adds those of a backup's rules that the volume still lacks and can take, and reports the others.
func (t *task) restoreRules(ctx context.Context, rules []Rule, c *Contents, remotes RemoteMap) error {
	s := &t.cursor.Settings
	var pending []int
	for i := range rules {
		if slices.Contains(s.Rules, ruleID(&rules[i])) {
			pending = append(pending, i)
		}
	}
	obstacles, err := t.findObstacles(rules, pending, c, remotes)
	if err != nil {
		return err
	}
	alone := t.spec.Settings.alone()
	if len(obstacles) < len(pending) && !alone {
		if err := t.Host.PauseDeletions(ctx); err != nil {
			return err
		}
	}
	var left []uint64
	for _, i := range pending {
		rule := &rules[i]
		o, blocked := obstacles[i]
		switch {
		case !blocked:
			rule.Paused = rule.Paused || alone || slices.Contains(s.PausedRules, ruleID(rule))
			if err := t.Host.RestoreRule(ctx, *rule, remotes); err != nil {
				return fmt.Errorf("add the rule %q: %w", t.shownPath(rule.Name), err)
			}
			continue
		case o.withheld:
			s.Withheld++
		default:
			t.report(&s.Failed, "the rule %q is omitted, because %s", t.shownPath(rule.Name), o.reason)
		}
		left = append(left, ruleID(rule))
	}
	if gone := len(s.Rules) - len(pending); gone > 0 {
		t.report(&s.Lost, "backup %d is pruned, and the later ones lack %d of its rules", t.cursor.Reached.Number, gone)
	}
	s.Rules = left
	return nil
}

// findObstacles returns the pending rules that cannot be restored now, by index. A rule waits
// for those that it yields to, because it would otherwise delete their entries.
func (t *task) findObstacles(rules []Rule, pending []int, c *Contents, remotes RemoteMap) (map[int]obstacle, error) {
	obstacles := map[int]obstacle{}
	for _, i := range pending {
		fits, err := t.Host.Fits(rules[i].Form)
		if err != nil {
			return nil, err
		}
		if !fits {
			obstacles[i] = obstacle{reason: "the cluster lacks the disks that it moves data to"}
		}
		for _, id := range rules[i].Remotes {
			if remotes[id].ID == 0 {
				obstacles[i] = obstacle{!t.spec.Settings.TakeOver, c.missingRemote(id)}
			}
		}
	}
	for known := 0; known < len(obstacles); {
		known = len(obstacles)
		for _, i := range pending {
			for _, other := range rules[i].YieldsTo {
				_, blocked := obstacles[i]
				if cause, waits := obstacles[other]; waits && !blocked {
					obstacles[i] = obstacle{cause.withheld, "it could delete the entries of another omitted rule"}
				}
			}
		}
	}
	return obstacles, nil
}
