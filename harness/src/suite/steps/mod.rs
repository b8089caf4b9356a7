//! What can happen while A holds the lock. See docs/internals/adding-a-disturbance.md.

mod api;
mod clock;
mod idle;
mod long_wait;
mod many_names;
mod other_holder;
mod overtaken_release;
mod paused;
mod reenter;
mod release_at_renewal;
mod restart;
mod second_caller;
mod second_name;
mod wait_times_out;

use fencepost_history::Mode;

pub(super) use self::api::Step;

/// Every step. The simplest to understand comes first.
pub(super) const ALL: &[&dyn Step] = &[
    &second_name::SecondName { is_nested: true },
    &second_name::SecondName { is_nested: false },
    &second_caller::SecondCaller { waits: false },
    &second_caller::SecondCaller { waits: true },
    &reenter::Reenter,
    &other_holder::OtherHolder(Mode::Shared),
    &other_holder::OtherHolder(Mode::Semaphore),
    &long_wait::LongWait,
    &wait_times_out::WaitTimesOut,
    &overtaken_release::OvertakenRelease,
    &release_at_renewal::ReleaseAtRenewal { fails: false },
    &release_at_renewal::ReleaseAtRenewal { fails: true },
    &paused::Paused,
    &clock::Clock::Ahead,
    &clock::Clock::Behind,
    &clock::Clock::StepsBack,
    &idle::Idle,
    &many_names::ManyNames,
    &restart::Restart,
];

#[cfg(test)]
mod tests {
    #[test]
    fn every_step_has_a_row_in_the_manual() {
        let page = include_str!("../../../embedded/docs/reference/test.md");
        for name in super::ALL.iter().map(|step| step.about().name) {
            assert!(page.contains(&format!("\n| `{name}` |")), "{name}");
        }
    }
}
