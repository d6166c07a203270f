"""An operator who types what ``rayft status`` prints, on the hosts of ``hosts_model``.

The product's own code diagnoses the reports, chooses the step, and judges each ``rayft recover``.
What a reachable host has is taken from the model's volumes, whatever that host reports.
"""

import re

from hosts_model import Broken, Volume
from msgspec import structs

from rayft.actors.database.hosts.diagnosis import diagnose
from rayft.actors.database.hosts.next_step import first_of, next_step
from rayft.actors.database.hosts.recovery_check import check_recovery
from rayft.actors.database.hosts.report import ConfiguredMember, HostReport, LogReport
from rayft.actors.database.hosts.states import State
from rayft.actors.database.storage.data_directory import ROLLED_BACK_FILE

STEPS_MAX = 16


def path_of(folder, group):
    return f"/data/{f'group_{group}/' * bool(group)}server_{folder.server_id}"


def log_report(world, machine, folder, group, state):
    log = folder.logs[group]
    is_open = folder is machine.folder and group in machine.plans()
    quorum = world.quorum_of(machine, group) if is_open else None
    if is_open:
        state = State.RUNNING
    elif ROLLED_BACK_FILE in folder.files:
        state = State.ROLLED_BACK
    elif folder.is_removed or group in folder.described().refusals:
        state = State.OUTDATED
    elif folder is not machine.current:
        is_replaced = folder.address == machine.address and machine.has_data
        state = State.OUTDATED if is_replaced else State.MISPLACED
    elif state is State.RUNNING:
        state = State.STARTING
    return LogReport(
        folder.server_id,
        group,
        path_of(folder, group),
        state,
        cluster_id=log.cluster_id,
        recovered_from=log.recovered_from,
        last_index=log.index,
        commit_index=log.index,
        runs=log.runs,
        members=tuple(ConfiguredMember(*one) for one in sorted(log.places.items())),
        last_used_id=log.last_used_id,
        leader=quorum.leader.folder.server_id if quorum else 0,
    )


def reports_at(world, asker):
    """The reports that a command on one host gathers. It reads its own volume first."""
    reports = []
    for machine in sorted(world, key=lambda one: one is not asker):
        is_there = machine.is_listening and machine.side == asker.side
        if is_there and machine.token == asker.token:
            report = world.answer(machine)
        elif machine is asker:
            report = HostReport(machine.address, State.STOPPED)
        else:
            reports.append(HostReport(machine.address, State.CLOSED if is_there else State.SILENT))
            continue
        folders = sorted(machine.visible, key=lambda one: one is not machine.current)
        logs = [
            log_report(world, machine, folder, group, report.state)
            for folder in folders
            for group in folder.logs
        ]
        reports.append(structs.replace(report, logs=tuple(logs), replaces=machine.replaces))
    return reports


def reachable_writes(world, asker, cluster_id, group):
    """The writes in each log of a cluster, on the hosts that are on and in reach."""
    machines = (one for one in world if one is asker or (one.is_on and one.side == asker.side))
    volumes = (one.volume if one.knows_volume else one.visible for one in machines)
    logs = (folder.logs.get(group) for volume in volumes for folder in volume)
    return [log.writes for log in logs if log and log.cluster_id == cluster_id]


def may_recover(world, machine, folder, group):
    """Whether ``rayft recover`` goes on, after its server was stopped. That must lose nothing."""
    log = folder.logs[group]
    own = log_report(world, machine, folder, group, State.STOPPED)
    own = structs.replace(own, state=State.STOPPED) if own.state is State.RUNNING else own
    mine, *others = reports_at(world, machine)
    stopped = [structs.replace(one, state=own.state, leader=0) for one in mine.logs]
    reports = [structs.replace(mine, logs=tuple(stopped)), *others]
    check = check_recovery(diagnose(reports, log.cluster_id, group), own)
    if check.refusal or check.is_copy:
        return False
    had = reachable_writes(world, machine, log.cluster_id, group)
    if lost := set().union(*had) - log.writes:
        raise Broken(f"5: recover on host {machine.number} loses the writes {lost}")
    return True


def check_recoveries(world):
    """Try ``rayft recover`` on each directory, but answer its question with no."""
    for machine in world:
        for folder in machine.visible if machine.is_mounted else ():
            for group, log in folder.logs.items():
                if log.cluster_id:
                    may_recover(world, machine, folder, group)


def type_line(world, machine, line):
    """Run a printed line on a host, and return whether the model can, and it has succeeded."""
    for command in line.split(" && "):
        if command == "rayft stop":
            machine.switch_off()
            world.elect()
        elif command == "rayft start":
            if not machine.is_on or machine.has_ended:
                machine.token = 0  # as the remedy for another token says
                machine.boot()
        elif command == "mount -a":
            machine.is_mounted = True
            machine.boot()
        elif command.startswith("mv "):
            machine.volume = Volume()
            machine.switch_off()
        elif found := re.fullmatch(r"rayft recover /data/(?:group_(\d)/)?server_(\d+)", command):
            group = int(found[1] or 0)
            folder = next(one for one in machine.visible if one.server_id == int(found[2]))
            if not may_recover(world, machine, folder, group):
                return False
            world.recover(machine, folder, group)
            machine.switch_off()
        else:
            return False
    return True


def step_at(world, asker):
    reports = reports_at(world, asker)
    return first_of(next_step(diagnose(reports, group=one)) for one in (0, 1))


def follow_status(world, hosts, rng, story):
    """Type the printed commands until there are none, and return those that were typed."""
    askers = [one for one in hosts if one.is_on and one.has_data and not one.token]
    if not askers:
        return []
    asker = rng.choice(askers)
    ids = {group: log.cluster_id for group, log in asker.current.logs.items()}
    had = {group: reachable_writes(world, asker, one, group) for group, one in ids.items()}
    typed = []
    for _ in range(STEPS_MAX):
        step = step_at(world, asker)
        if step is None or not step.commands:
            break
        machines = {f"db-{one.number}": one for one in world} | {"": asker}
        if step.if_lost and any(machines[one.host].side != asker.side for one in step.commands):
            step = step.if_lost
        story += [f"{one.host}: {one.line}" for one in step.commands]
        if not all(type_line(world, machines[one.host], one.line) for one in step.commands):
            break
        typed += [one.line for one in step.commands]
        world.settle()
    else:
        raise Broken("5: the steps do not end")
    check_outcome(world, asker, ids, had, step)
    return typed


def check_outcome(world, asker, ids, had, step):
    for group, cluster_id in ids.items():
        writes = set().union(*had[group])
        if writes not in had[group]:
            continue  # the histories have forked, and no command can merge them
        quorums = [
            one
            for one in world.quorums
            if one.group == group and one.leader.side == asker.side
            if cluster_id in (one.log.cluster_id, *one.log.recovered_from)
        ]
        for quorum in quorums:
            if lacking := writes - quorum.log.writes:
                raise Broken(f"5: group {group} lacks the writes {lacking} after {step}")
        # The model exchanges no volumes back, and gives up no data.
        is_manual = step and (not step.commands or "asks you to choose" in step.explanation)
        if not (quorums or is_manual) and all(one.side == asker.side for one in world):
            raise Broken(f"5: group {group} takes no writes after {step}")
