use super::*;

#[test]
fn p3_a_waiter_backs_off_after_three_false_alarms() {
    let mut state = WaiterState::new(MasterSet::first(3));
    let free = StepResult::Advised(Advice::Free, true);
    let steps = [free; 4].map(|free| state.step(Access::Exclusive, free, StepContext::default()));
    let retry = Step::Try(Trigger::Retry);
    assert_eq!(steps, [retry, retry, retry, Step::BackOff]);
}

const FREE: StepResult = StepResult::Advised(Advice::Free, true);
const HEAD: StepResult = StepResult::Turn(Turn::AlreadyHead);

/// The last step of a fair request that has waited for long, and whose attempts find no quorum.
fn last_fair_step(masters: usize, results: &[StepResult]) -> Step {
    let mut state = WaiterState::new(MasterSet::first(masters));
    let context = StepContext {
        waited: 5 * POLL_INTERVAL,
        has_tried: true,
        is_fair: true,
        ..StepContext::default()
    };
    let step = |result: &StepResult| {
        let step = state.step(Access::Exclusive, *result, context);
        if matches!(step, Step::Try(_)) {
            state.refusers = None;
        }
        step
    };
    Vec::from_iter(results.iter().map(step)).pop().unwrap()
}

#[test]
fn p3_the_first_fair_waiter_joins_once_more_before_it_backs_off() {
    use StepResult::{Begin, NoQueue};
    let once = [Begin, HEAD, FREE, Begin, HEAD];
    assert!(matches!(last_fair_step(1, &once), Step::Join(_)));
    for reply in [FREE, NoQueue] {
        let again = [&once[..], &[reply, Begin, HEAD]].concat();
        assert_eq!(last_fair_step(1, &again), Step::BackOff, "{reply:?}");
    }
}

#[test]
fn p3_a_wake_up_is_no_turn_in_another_queue_if_there_is_one_master() {
    use StepResult::{Begin, Woken};
    let results = [Begin, HEAD, Woken, HEAD, FREE, Begin, HEAD, Woken];
    assert_eq!(last_fair_step(1, &results), Step::AwaitTurn);
    assert!(matches!(last_fair_step(3, &results), Step::Try(_)));
}

#[test]
fn p3_a_process_is_silent_only_if_its_score_stays() {
    let [first, second] = [1, 2].map(|score| Score::new(score).unwrap());
    for (then, silent) in [(first, Some(first)), (second, None)] {
        let behind = |score| StepResult::Advised(Advice::Behind(score), true);
        let turn = StepResult::Turn(Turn::AlreadyHead);
        let mut state = WaiterState::new(MasterSet::first(3));
        let mut step = |result, millis| {
            let waited = Duration::from_millis(millis);
            let context = StepContext::default();
            state.step(Access::Shared, result, StepContext { waited, ..context })
        };
        step(StepResult::Begin, 0);
        step(behind(first), 0);
        step(behind(then), 600);
        assert!(matches!(step(turn, 1_000), Step::Join(plan) if plan.unresponsive_score == silent));
    }
}

/// If each task of a distant process kept its place for such losses, they would try one at a time.
#[test]
fn p3_lost_offers_count_only_until_another_task_has_reacted_to_them() {
    for is_offer_outdated in [false, true] {
        let mut state = WaiterState::new(MasterSet::first(3));
        let context = StepContext {
            is_offer_outdated,
            ..StepContext::default()
        };
        let results = [StepResult::Begin, HEAD, StepResult::OfferTaken(Some(1))].repeat(3);
        let step = |result| state.step(Access::OneOf(2), result, context);
        let last = Vec::from_iter(results.into_iter().map(step)).pop();
        let trigger = Trigger::Permit {
            number: 1,
            keeps_losing: !is_offer_outdated,
        };
        assert_eq!(last, Some(Step::Try(trigger)));
    }
}
