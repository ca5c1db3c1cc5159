"""What a user may do next. Each step runs commands, and tells the model what they were meant to achieve."""

from .base import Step
from .deploying import Deploy, DeployAsOperator, LendHost, Remove, RenameProject, Update
from .going_back import FollowAdvice, Rebuild, Restore, RollBack, Undo
from .incidents import CrashLoop, Pause, Reboot
from .operating import Apply, BackUp, BackUpCluster, Clone, Convert, Night, Restart, Stop, Window
from .previewing import ClosePullRequest, Preview

STEPS: tuple[type[Step], ...] = (
    *(Deploy, DeployAsOperator, LendHost, Remove, RenameProject, Update),
    *(FollowAdvice, Rebuild, Restore, RollBack, Undo),
    *(CrashLoop, Pause, Reboot),
    *(Apply, BackUp, BackUpCluster, Clone, Convert, Night, Restart, Stop, Window),
)
STEPS_WITH_PREVIEWS: tuple[type[Step], ...] = (*STEPS, ClosePullRequest, Preview)
