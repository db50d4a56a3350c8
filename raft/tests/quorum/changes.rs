//! Changes of the membership of which the one who asks, or the one who leads, is gone halfway.

use std::net::TcpListener as Reserved;

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use super::*;

/// Time that whoever joins, or asks for a change, has in here.
const BRIEF: Duration = Duration::from_secs(2);

/// Passes on what comes to one address to another.
async fn pass_on(from: SocketAddr, to: SocketAddr) {
    let listener = TcpListener::bind(from).await.unwrap();
    loop {
        let (mut coming, _) = listener.accept().await.unwrap();
        tokio::spawn(async move {
            if let Ok(mut going) = TcpStream::connect(to).await {
                copy_bidirectional(&mut coming, &mut going).await.ok();
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_that_was_not_admitted_in_time_is_repeated() {
    let quorum = Quorum::start(1).await;
    let via = vec![quorum.addresses[&0].to_string()];
    // Nobody finds it at first where it says that it is.
    let reserved = Reserved::bind(LOOPBACK).unwrap();
    let told = reserved.local_addr().unwrap();
    drop(reserved);
    let mut options = quorum.options(1);
    options.advertise = Some(told.to_string());
    options.timers.membership = BRIEF;
    let joining = Handle::start(options).await.unwrap();
    let late = joining.join(via.clone(), false).await.unwrap_err();
    assert!(late.is_transient(), "{late}");
    let id = joining.status().member.expect("it was given an id");
    assert!(!joining.is_member());
    assert_eq!(quorum.any().status().members.iter().filter(|member| member.voter).count(), 1);

    let passing = tokio::spawn(pass_on(told, joining.local_addr()));
    let mut admitted = None;
    wait_until("it is admitted", async || {
        admitted = joining.join(via.clone(), false).await.ok();
        admitted.is_some()
    })
    .await;
    assert_eq!(admitted, Some(id), "it keeps its id");
    assert!(joining.is_member());
    let again = joining.join(via, false).await.unwrap_err();
    assert!(matches!(again, MembershipError::Member { member } if member == id), "{again}");
    joining.propose(put("n", "x")).await.unwrap();
    assert_eq!(quorum.any().status().members.iter().filter(|member| member.voter).count(), 2);
    joining.shutdown().await;
    passing.abort();
}

/// The member that asks is needed to commit the change, and dies meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_whose_asker_died_is_finished() {
    let mut quorum = Quorum::start(3).await;
    for delay_ms in [0, 1, 2, 3, 5, 8] {
        let leader = quorum.leader().await;
        let others: Vec<usize> = quorum.members.keys().copied().filter(|n| *n != leader).collect();
        let (asker, gone) = (others[0], others[1]);
        let (handle, id) = (quorum.members[&asker].clone(), quorum.id(gone));
        let mut asked = tokio::spawn(async move { handle.remove(id).await });
        let answered = timeout(Duration::from_millis(delay_ms), &mut asked).await.is_ok();
        quorum.stop(asker).await;
        if !answered {
            drop(asked.await);
        }
        quorum.restart(asker).await;
        // Whatever came of it: it is not half-done for ever, and may be asked for again.
        let removed = timeout(PATIENCE, quorum.members[&leader].remove(id)).await;
        removed.expect("the first change is finished").unwrap();
        assert_eq!(quorum.members[&leader].status().members.len(), 2);
        quorum.stop(gone).await;
        fs::remove_dir_all(quorum.data(gone)).unwrap();
        quorum.addresses.remove(&gone);
        quorum.add(gone).await.unwrap();
    }
    quorum.any().propose(put("n", "x")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_feature_level_lets_a_member_go_back_until_the_hold_is_removed() {
    let (mut quorum, hold) = (Quorum::start(1).await, tempfile::NamedTempFile::new().unwrap());
    wait_until("it is at its level", async || quorum.any().status().level == LEVEL).await;
    for level in [LEVEL + 1, LEVEL, LEVEL + 1] {
        quorum.stop(0).await;
        let mut options = quorum.options(0);
        (options.level, options.level_hold) = (level, Some(hold.path().to_owned()));
        quorum.members.insert(0, Handle::start(options).await.unwrap());
        let supported = async || quorum.any().status().members[0].level == level;
        wait_until("it has recorded what it supports", supported).await;
        // Without the hold, the leader would raise the level meanwhile.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(quorum.any().status().level, LEVEL);
    }
    drop(hold);
    wait_until("the level rises", async || quorum.any().status().level == LEVEL + 1).await;
}

/// As in a rolling upgrade: the members are replaced by a newer release one after the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_feature_level_is_raised_when_every_member_knows_it_and_not_before() {
    let mut quorum = Quorum::start(3).await;
    let level = |quorum: &Quorum, number: usize| quorum.members[&number].status().level;
    let known = |quorum: &Quorum| -> Vec<u32> {
        quorum.any().status().members.iter().map(|member| member.level).collect()
    };
    wait_until("a new cluster is at the level of its members", async || {
        (0..3).all(|number| level(&quorum, number) == LEVEL) && known(&quorum) == [LEVEL; 3]
    })
    .await;
    for number in 0..3 {
        quorum.stop(number).await;
        let mut options = quorum.options(number);
        options.level = LEVEL + 1;
        quorum.members.insert(number, Handle::start(options).await.unwrap());
        wait_until("it has told the others what it knows", async || {
            known(&quorum).iter().filter(|known| **known > LEVEL).count() == number + 1
        })
        .await;
        quorum.any().propose(put("n", "x")).await.unwrap();
        assert!(number == 2 || level(&quorum, number) == LEVEL, "an older one is left");
    }
    wait_until("all are at the higher level", async || {
        (0..3).all(|number| level(&quorum, number) == LEVEL + 1)
    })
    .await;

    let wanted = format!("feature level {} is in use", LEVEL + 1);
    // An older release neither joins nor goes on from there.
    let refused = quorum.add(3).await.unwrap_err();
    let StartError::Membership(refused) = refused else { panic!("{refused}") };
    assert!(refused.to_string().contains(&wanted), "{refused}");
    quorum.stop(1).await;
    let older = match Handle::start(quorum.options(1)).await {
        Ok(older) => timeout(PATIENCE, older.fatal()).await.unwrap().to_string(),
        Err(error) => error.to_string(),
    };
    assert!(older.contains(&wanted), "{older}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handover_that_another_member_wins_is_made_again() {
    let mut quorum = Quorum::start(3).await;
    // Each step has a few seconds, which a busy machine may miss.
    wait_until("the lead comes to one that was away at first", async || {
        let (leader, chosen) = (quorum.leader().await, quorum.follower().await);
        let (asked, to) = (quorum.members[&leader].clone(), quorum.id(chosen));
        let before = asked.status().term;
        quorum.stop(chosen).await;
        let handover = tokio::spawn(async move { asked.transfer(to).await });
        wait_until("another one is elected", async || {
            let status = quorum.any().status();
            status.term > before && status.leader.is_some() || handover.is_finished()
        })
        .await;
        quorum.restart(chosen).await;
        handover.await.unwrap().is_ok()
    })
    .await;
}

/// Returns as soon as a member leads: it has votes then, and no answer to a heartbeat yet.
async fn take_lead(member: &Handle) {
    let id = member.status().member.unwrap();
    wait_until("it leads", async || member.transfer(id).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_removes_a_member() {
    let mut quorum = Quorum::start(5).await;
    for gone in 0..3 {
        let leader = &quorum.members[&(gone + 1)];
        take_lead(leader).await;
        leader.remove(quorum.id(gone)).await.unwrap();
        assert_eq!(leader.status().members.len(), 4 - gone);
        quorum.stop(gone).await;
    }
}

/// Three members that start no election by themselves while a test runs, so that only a handover
/// can change the leader.
async fn without_elections() -> Quorum {
    let timers = Timers {
        heartbeat: Duration::from_secs(2),
        election_min: 10 * PATIENCE,
        election_max: 20 * PATIENCE,
        request: PATIENCE,
        ..Timers::default()
    };
    let mut quorum = Quorum { timers, ..Quorum::empty(false) };
    for number in 0..3 {
        quorum.add(number).await.unwrap();
    }
    quorum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_hands_the_lead_on() {
    let quorum = without_elections().await;
    for next in [1, 2, 0, 1, 2] {
        quorum.members[&next].transfer(quorum.id(next)).await.unwrap();
    }
    wait_until("the last one leads", async || quorum.leader().await == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_that_ends_leaves_a_successor() {
    let mut quorum = without_elections().await;
    quorum.members[&1].transfer(quorum.id(1)).await.unwrap();
    let term = quorum.members[&1].status().term;
    quorum.stop(1).await;
    assert!(quorum.members[&quorum.leader().await].status().term > term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_removal_succeeds_only_once_it_is_committed() {
    let mut quorum = without_elections().await;
    let leader = quorum.members[&0].clone();
    take_lead(&leader).await;
    let learner = Handle::start(quorum.options(3)).await.unwrap();
    let id = learner.join(vec![leader.local_addr().to_string()], true).await.unwrap();
    quorum.stop(1).await;
    quorum.stop(2).await;
    let asker = leader.clone();
    let first = tokio::spawn(async move { asker.remove(id).await });
    wait_until("the removal is in the log", async || leader.status().members.len() == 3).await;
    let again = timeout(BRIEF, leader.remove(id)).await;
    assert!(!matches!(again, Ok(Ok(()))), "no majority has the entry");
    quorum.restart(1).await;
    first.await.unwrap().unwrap();
    leader.remove(id).await.unwrap();
    learner.shutdown().await;
}
